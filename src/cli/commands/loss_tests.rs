//! Sends each kind of loss through each display.

use logdrive::Snapshot;
use logdrive::internals::cli::accounting::{DropReason, Moment};
use logdrive::internals::cli::slots::SlotDirs;
use logdrive::internals::cli::stats::{LossReason, Losses, Scope};
use logdrive::internals::testing::stats::losses_to_json;
use logdrive::stats::StatValue;
use serde_json::Value;

use crate::commands::exporter::Exporter;
use crate::commands::top::row::Rows;
use crate::commands::top::table;
use crate::commands::top::table::Order;
use crate::shared::metrics::history::History;
use crate::shared::metrics::{Format, Page, web};
use crate::shared::processes::Processes;
use crate::shared::summary::Summary;
use crate::shared::{Outcome, json};

/// A client that has lost `total` records.
#[derive(Debug, Default)]
struct Case {
    stats: Snapshot,
    earlier: Losses,
    total: u64,
}

impl Case {
    fn lose_own(&mut self, reason: LossReason) {
        match reason {
            LossReason::Dropped(reason) => self.stats.sender.dropped.push((reason.name(), 7)),
            LossReason::Unknown => self.stats.sender.dropped.push(("of_a_newer_version", 7)),
            LossReason::AtClose => self.stats.lost_at_close = 7,
            LossReason::RingTruncated => self.stats.arena_is_lost = true,
            LossReason::Damaged => {
                self.stats.sender.damaged = 7;
                self.stats.spool_damages += 2;
            }
        }
        self.total += if reason == LossReason::RingTruncated { 1 } else { 7 };
    }

    fn lose_earlier(&mut self, reason: LossReason) {
        self.earlier.add(Scope::EarlierRun, reason, 20);
        self.stats.sender.adopted_dropped += 20;
        self.stats.spool_damages += u64::from(reason == LossReason::Damaged);
        self.total += 20;
    }

    fn losses(&self) -> Losses {
        Losses::with_reasons(&self.stats, &self.earlier)
    }
}

/// Each kind alone, and then many together.
fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    let mut all = Case::default();
    for reason in LossReason::all() {
        for lose in [Case::lose_own, Case::lose_earlier] {
            let mut case = Case::default();
            lose(&mut case, reason);
            cases.push(case);
        }
        all.lose_own(reason);
    }

    all.lose_earlier(LossReason::Damaged);
    all.stats.refused = vec![("ring_full", 3)];
    cases.push(all);
    cases
}

fn number_after(text: &str, label: &str) -> u64 {
    let (_, rest) = text.split_once(label).unwrap_or_else(|| panic!("no {label} in {text}"));
    rest.split(|it: char| !it.is_ascii_digit()).next().unwrap().parse().unwrap()
}

fn metric(page: &Page, name: &str) -> u64 {
    let text = page.text(Format::Text);
    let samples = text.lines().filter(|line| line.starts_with(&format!("logdrive_{name}{{")));
    samples.map(|line| number_after(line, "} ")).sum()
}

fn shown_by_the_process(case: &Case) -> Vec<(&'static str, u64)> {
    let summary = Summary::of(&case.stats, case.losses(), 1.0);
    assert!(matches!(summary.outcome(), Outcome::Bad), "{case:?}");
    let text = summary.text();
    let total = text.split(';').find(|part| part.ends_with(" lost in total")).unwrap();
    let parts = text.split("; dropped (").skip(1).map(|part| number_after(part, "): "));

    let figure = case.stats.figures().into_iter().find(|(name, _)| *name == "lost_total");
    let Some((_, StatValue::Number(figure))) = figure else { panic!("{figure:?}") };
    vec![
        ("Rust and C", case.stats.lost_total()),
        ("Java and Python", figure),
        ("text", number_after(&case.stats.to_string(), "dropped ")),
        ("JSON", number_after(&case.stats.to_json(), "\"lost_total\":")),
        ("summary", number_after(total, " ")),
        ("summary's reasons", parts.sum()),
        ("summary's JSON", number_after(&json::line(&summary).unwrap(), "\"lost_total\":")),
    ]
}

fn shown_by_the_tools(statistics_file: &str) -> Vec<(&'static str, u64)> {
    let dir = tempfile::tempdir().unwrap();
    let dirs = [dir.path().to_owned()];
    let roots = SlotDirs::new(Some(dir.path()), None, "shop");
    let slot = roots.create().unwrap();
    let mut writer = roots.stats_writer(slot.instance());
    writer.write(statistics_file).unwrap();

    let mut rows = Rows::new(Processes::new(&dirs));
    rows.refresh();
    let (head, lines) = table::lines(&[&rows.all()[0]], None, Order::default());
    let column = head.last().unwrap().split_whitespace().position(|title| title == "LOST");
    let cell = lines[0].split_whitespace().nth(column.unwrap()).unwrap();

    let mut exporter = Exporter::new(&dirs, true);
    let page = exporter.page();
    let mut history = History::default();
    history.add(Moment(0), &page, web::line_of);
    let html = web::render(&history, &page, 0);

    std::fs::remove_dir_all(dir.path().join("shop")).unwrap();
    exporter.page();
    let after_exit = Exporter::new(&dirs, true).page();
    vec![
        ("top's row", cell.parse().unwrap()),
        ("top's total", number_after(&head[1], "lost ")),
        ("status page", number_after(&html, "Lost records</b> <span class=\"down\">shop: ")),
        ("metrics", metric(&page, "records_lost_total")),
        ("metrics after the exit", metric(&after_exit, "records_lost_total")),
    ]
}

#[test]
fn every_display_has_the_same_total_for_every_kind_of_loss() {
    for case in cases() {
        let figures = case.stats.to_json();
        let losses = losses_to_json(&case.losses());
        let current_file = format!(r#"{{"figures":{figures},"losses":{losses}}}"#);

        let mut shown = shown_by_the_process(&case);
        shown.extend(shown_by_the_tools(&current_file));

        for (display, total) in shown {
            assert_eq!(total, case.total, "{display}: {case:?}");
        }
    }
}

#[test]
fn the_released_members_of_a_summary_keep_their_values() {
    let mut case = Case::default();
    case.lose_own(LossReason::Dropped(DropReason::Quota));
    case.lose_own(LossReason::Damaged);
    case.lose_own(LossReason::AtClose);
    case.lose_earlier(LossReason::Damaged);

    let summary: Value =
        serde_json::to_value(Summary::of(&case.stats, case.losses(), 1.0)).unwrap();

    assert_eq!(summary["dropped"], serde_json::json!({ "quota": 7, "earlier_run": 20 }));
    assert_eq!(summary["damaged"], 7 + 3);
    assert_eq!(summary["lost_at_close"], 7);
}
