//! Turns a pod's `metadata` object into the attributes of its records.

use std::collections::BTreeMap;
use std::time::Duration;

use logdrive::internals::cli::record::names::SERVICE_NAME;
use logdrive::internals::cli::sys::host_name;
use serde::Deserialize;

use super::Kubernetes;

/// The annotation by which a pod opts out.
const EXCLUDE: &str = "logdrive.io/exclude";
/// The annotation with the UID that the kubelet uses for a static pod, also in its log's path.
const MIRROR: &str = "kubernetes.io/config.mirror";
/// The label with the suffix that a Deployment gives to the name of a ReplicaSet.
const TEMPLATE_HASH: &str = "pod-template-hash";
/// The digits of the scheduled time, in minutes, that a CronJob appends to the name of a Job.
const SCHEDULE_DIGITS: usize = 8;
/// The prefix of the annotations that set OpenTelemetry's resource attributes.
const RESOURCE_PREFIX: &str = "resource.opentelemetry.io/";
/// The kinds of owner that give a service its name.
const WORKLOADS: [&str; 4] = ["ReplicaSet", "StatefulSet", "DaemonSet", "Job"];
/// The limits on what a pod adds to each record, so that no store rejects the record for it.
const ATTRIBUTES_MAX: usize = 64;
const ATTRIBUTE_BYTES_MAX: usize = 8 << 10;

/// Identifies a pod as its log directory does. The UID tells apart the pods that had one name, and
/// the name keeps a pod from posing as another with [`MIRROR`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodKey(String);

impl PodKey {
    pub(crate) fn new(namespace: &str, name: &str, uid: &str) -> Self {
        Self(format!("{namespace}_{name}_{uid}"))
    }
}

/// What a sidecar that stops has to expect of a pod. For several pods, the greatest applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    /// It logs no more, has opted out, or lasts as long as its node.
    #[default]
    None,
    /// It can log after the sidecar has stopped.
    Running,
    /// It can log, but will end soon.
    Terminating,
}

/// The fields that are used of the API's `ObjectMeta` and `ListMeta`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ObjectMeta {
    pub(super) resource_version: String,
    namespace: String,
    name: String,
    uid: String,
    deletion_timestamp: Option<String>,
    deletion_grace_period_seconds: Option<u64>,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    owner_references: Vec<Owner>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Owner {
    kind: String,
    name: String,
    controller: bool,
}

impl ObjectMeta {
    pub(super) fn key(&self) -> PodKey {
        PodKey::new(&self.namespace, &self.name, self.annotations.get(MIRROR).unwrap_or(&self.uid))
    }

    /// Assumes that the pod has not finished, which its metadata does not show.
    pub(super) fn activity(&self) -> Activity {
        // A drain leaves these, so they would put every removed node in doubt.
        let is_part_of_node = self.annotations.contains_key(MIRROR)
            || self.owner().is_some_and(|owner| owner.kind == "DaemonSet");

        // A sidecar of another kind of owner must not wait for itself either.
        if is_part_of_node || self.is_own() || self.has_opted_out() {
            Activity::None
        } else if self.deletion_timestamp.is_some() {
            Activity::Terminating
        } else {
            Activity::Running
        }
    }

    /// Whether this is the sidecar's pod. With `hostNetwork`, that is not recognised.
    fn is_own(&self) -> bool {
        host_name().is_some_and(|host| host == self.name)
    }

    fn has_opted_out(&self) -> bool {
        self.annotations.get(EXCLUDE).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn owner(&self) -> Option<&Owner> {
        let owners = &self.owner_references;
        owners.iter().find(|owner| owner.controller).or(owners.first())
    }

    /// Derived from the ReplicaSet's name, because a lookup would need another permission.
    fn deployment(&self) -> Option<&str> {
        let owner = self.owner().filter(|owner| owner.kind == "ReplicaSet")?;
        owner.name.strip_suffix(self.labels.get(TEMPLATE_HASH)?)?.strip_suffix('-')
    }

    /// Derived from the Job's name, for the same reason.
    fn cron_job(&self) -> Option<&str> {
        let owner = self.owner().filter(|owner| owner.kind == "Job")?;
        let (name, time) = owner.name.rsplit_once('-')?;
        // A Job that is named after a date, such as `backup-20270101`, has no CronJob.
        let is_time = time.len() == SCHEDULE_DIGITS
            && time.bytes().all(|byte| byte.is_ascii_digit())
            && !time.starts_with("20");
        is_time.then_some(name)
    }

    fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Follows OpenTelemetry's "Specify resource attributes using Kubernetes annotations".
    fn service(&self) -> impl Iterator<Item = (&str, &str)> {
        let workload = self.owner().filter(|owner| WORKLOADS.contains(&owner.kind.as_str()));
        let name = self
            .label("app.kubernetes.io/instance")
            .or(self.label("app.kubernetes.io/name"))
            .or(self.deployment())
            .or(self.cron_job())
            .unwrap_or(workload.map_or(&self.name, |owner| &owner.name));
        let defaults = [
            (SERVICE_NAME, Some(name)),
            ("service.namespace", Some(self.namespace.as_str())),
            ("service.version", self.label("app.kubernetes.io/version")),
        ];

        defaults.into_iter().filter_map(|(attribute, default)| {
            let annotation = self.annotations.get(&format!("{RESOURCE_PREFIX}{attribute}"));
            let chosen = annotation.map(String::as_str).filter(|value| !value.is_empty());
            Some((attribute, chosen.or(default)?))
        })
    }
}

/// What the file source needs to know about a pod.
#[derive(Debug, Default)]
pub(crate) struct PodMetadata {
    pub(crate) attributes: Vec<(String, String)>,
    pub(crate) is_excluded: bool,
    pub(super) activity: Activity,
    /// Set for the sidecar's own pod, once that is being deleted.
    pub(super) own_grace_period: Option<Duration>,
    /// Whether attributes were left out because of the limits.
    pub(crate) is_truncated: bool,
}

impl PodMetadata {
    /// Returns what is known about any pod of `node`.
    pub(super) fn of_node(node: &str) -> Self {
        Self { attributes: vec![("node".to_owned(), node.to_owned())], ..Self::default() }
    }

    /// Stands for a pod of which only its opt-out is known.
    pub(crate) fn excluded() -> Self {
        Self { is_excluded: true, ..Self::default() }
    }

    pub(super) fn new(pod: &ObjectMeta, config: &Kubernetes) -> Self {
        let mut metadata = Self::of_node(config.node());
        metadata.is_excluded = pod.has_opted_out();
        metadata.activity = pod.activity();
        metadata.own_grace_period =
            pod.deletion_grace_period_seconds.filter(|_| pod.is_own()).map(Duration::from_secs);

        if let Some(Owner { kind, name, .. }) = pod.owner() {
            metadata.add("pod_owner".to_owned(), &format!("{kind}/{name}"));
        }
        if let Some(name) = pod.deployment() {
            metadata.add("deployment".to_owned(), name);
        }
        if let Some(name) = pod.cron_job() {
            metadata.add("cronjob".to_owned(), name);
        }
        if config.service_names {
            for (name, value) in pod.service() {
                metadata.add(name.to_owned(), value);
            }
        }
        for (key, value) in &pod.labels {
            metadata.add(attribute_name("pod_labels", key), value);
        }
        for key in &config.annotations {
            if let Some(value) = pod.annotations.get(key) {
                metadata.add(attribute_name("pod_annotations", key), value);
            }
        }
        metadata
    }

    fn add(&mut self, name: String, value: &str) {
        let used: usize = self.attributes.iter().map(|(name, text)| name.len() + text.len()).sum();
        let bytes = used + name.len() + value.len();
        if self.attributes.len() >= ATTRIBUTES_MAX || bytes > ATTRIBUTE_BYTES_MAX {
            self.is_truncated = true;
        } else if self.attributes.iter().all(|(known, _)| *known != name) {
            self.attributes.push((name, value.to_owned()));
        }
    }
}

/// Replaces the dots in `key`. Elasticsearch would otherwise reject the records of a pod with the
/// label `app` once it has indexed those of another with `app.kubernetes.io/name`.
fn attribute_name(group: &str, key: &str) -> String {
    format!("{group}.{}", key.replace('.', "_"))
}
