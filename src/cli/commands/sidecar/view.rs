//! The sidecar's metrics and readiness.

use std::collections::BTreeMap;
use std::sync::Arc;

use logdrive::Client;
use logdrive::internals::cli::client::ClientExt;
use logdrive::internals::cli::stats::{Health, ProblemKind};

use super::stranded::StrandedSpools;
use crate::shared::figures::Figures;
use crate::shared::metrics::{Page, Sample};
use crate::shared::prometheus;
use crate::shared::prometheus::Series;
use crate::sidecar::admission::{Refusal, Source};
use crate::sidecar::files::{Control, Metrics};

/// What the metrics thread knows of the sidecar.
#[derive(Default)]
pub(super) struct SidecarView {
    pub pipelines: Vec<PipelineView>,
    /// The configured destinations that have no pipeline, each with the cause.
    pub missing: BTreeMap<String, String>,
}

/// The handles through which other threads observe a running pipeline.
pub(super) struct PipelineView {
    pub name: String,
    pub client: Client,
    pub files: Arc<Control>,
    pub has_files: bool,
    pub sources: Vec<Arc<Source>>,
    pub stranded: Arc<StrandedSpools>,
}

/// The state of the files, the journal or a listener.
struct SourceView<'a> {
    name: &'a str,
    /// Why it cannot work, if it cannot.
    problem: Option<String>,
    /// The number of records that its filters have dropped.
    filtered: u64,
}

impl PipelineView {
    fn label(&self) -> (&'static str, &str) {
        ("destination", &self.name)
    }

    /// The sources that cannot work, each with its cause.
    pub(super) fn failed_sources(&self) -> Vec<String> {
        self.sources().filter_map(|one| Some(format!("{}: {}", one.name, one.problem?))).collect()
    }

    fn sources(&self) -> impl Iterator<Item = SourceView<'_>> {
        let files = self.has_files.then(|| SourceView {
            name: "files",
            problem: self.files.problem(),
            filtered: self.files.filtered(),
        });
        let others = self.sources.iter().map(|one| SourceView {
            name: &one.name,
            problem: one.problem(),
            filtered: one.filtered.value(),
        });
        others.chain(files)
    }
}

fn figures(health: &Health) -> Figures {
    let mut figures = Figures::of(health);
    // Prometheus sees the first increase of a counter only if it has seen the zero.
    for reason in Refusal::ALL {
        figures.refused.entry(reason.name().to_owned()).or_default();
    }
    figures
}

/// The metrics of all destinations.
pub(super) fn page(sidecar: &SidecarView) -> Page {
    let views = sidecar.pipelines.as_slice();
    let health: Vec<_> = views.iter().map(|one| one.client.main_health()).collect();
    let stats: Vec<_> = health.iter().map(figures).collect();
    let stranded: Vec<_> = views.iter().map(|one| one.stranded.current()).collect();

    let mut series = Vec::new();
    for (index, one) in views.iter().enumerate() {
        let mut of_client = Series::of_client(one.label(), &stats[index], &health[index]);
        of_client.problems.extend(stranded[index].iter().map(|spool| &spool.problem));
        series.push(of_client);
    }
    let mut page = prometheus::of_clients(&series);
    page.unready_causes.extend(sidecar.missing.values().cloned());

    let left = views.iter().zip(&stranded).map(|(one, spools)| Sample {
        labels: vec![one.label()],
        value: spools.iter().map(|spool| spool.records).sum::<u64>() as f64,
    });
    page.add("left_records", left);

    let unread = views.iter().map(|one| (one.label(), one.files.unread()));
    prometheus::add_unread(&mut page, &unread.collect::<Vec<_>>());
    add_file_metrics(&mut page, views);
    add_kubernetes_metrics(&mut page, views);
    add_syslog_metrics(&mut page, views);
    add_source_metrics(&mut page, views);
    page
}

fn add_source_metrics(page: &mut Page, views: &[PipelineView]) {
    let mut up = Vec::new();
    let mut filtered = Vec::new();
    for one in views {
        for source in one.sources() {
            let labels = vec![one.label(), ("source", source.name)];
            up.push(Sample { labels: labels.clone(), value: f64::from(source.problem.is_none()) });
            filtered.push(Sample { labels, value: source.filtered as f64 });
        }
        page.unready_causes.extend(one.failed_sources());
    }

    page.add("source_up", up);
    page.add("records_filtered_total", filtered);
}

/// The API server does not affect readiness, because logs are shipped without it.
fn add_kubernetes_metrics(page: &mut Page, views: &[PipelineView]) {
    let mut add = |name, value: fn(&Control) -> u64| {
        let enabled = views.iter().filter(|one| one.files.pods.is_enabled());
        let samples = enabled
            .map(|one| Sample { labels: vec![one.label()], value: value(&one.files) as f64 });
        page.add(name, samples);
    };

    add("kubernetes_up", |files| u64::from(files.pods.is_watching()));
    let unknown = |files: &Control| files.metrics().unknown_pod_records;
    add("kubernetes_unknown_pod_records_total", unknown);

    if views.iter().any(|one| one.files.pods.is_enabled() && !one.files.pods.is_watching()) {
        let text = "cannot watch pods, so the logs of unknown pods wait";
        page.problems.insert((ProblemKind::Degraded, text.to_owned()));
    }
}

fn add_syslog_metrics(page: &mut Page, views: &[PipelineView]) {
    let samples = views.iter().map(|one| Sample {
        labels: vec![one.label()],
        value: one.sources.iter().map(|source| source.unparsed_times.value()).sum::<u64>() as f64,
    });
    page.add("syslog_unparsed_timestamps_total", samples);
}

fn add_file_metrics(page: &mut Page, views: &[PipelineView]) {
    let mut add = |name, value: fn(Metrics) -> u64| {
        let samples = views.iter().map(|one| Sample {
            labels: vec![one.label()],
            value: value(one.files.metrics()) as f64,
        });
        page.add(name, samples);
    };

    add("files_lost_total", |metrics| metrics.lost_files);
    add("files_lost_bytes_total", |metrics| metrics.lost_bytes);
    let missed = |metrics: Metrics| metrics.vanished_files + metrics.unobserved_changes;
    add("files_possibly_unread_total", missed);
    add("files_deleted_bytes", |metrics| metrics.deleted_bytes);
    add("files_unparsed_records_total", |metrics| metrics.records.unparsed);
}
