//! The notes on the production checklist in `docs/deployment.md`.
//!
//! They are advice, and never change the exit status. The step for `state.dir` has its note in the
//! check of the directories.

use logdrive::internals::cli::config::{ClientSettings, Settings};
use logdrive::internals::cli::connection::session::Routing;
use logdrive::internals::cli::record::Detectors;

use super::DEFAULTS;

const NO_NAME: &str = "the client has no name; add name=SERVICE to the URL, so that the next run \
    finds its backlog. Spring Boot and `logdrive run` supply one themselves";
const NO_DETECTOR: &str = "secrets reach the server, because redact.detect lacks `secrets`";
const RAW_RINGS: &str = "the rings in state.dir hold values before they are masked, so keep \
    that volume and its backups confidential";
const NO_WATERMARKS: &str = "without watermarks.topic, `verify` cannot notice that a service has \
    stopped delivering to Kafka; see docs/kafka.md";

/// Returns a note for each open step, and for each consequence that the user should know.
pub(super) fn notes(settings: &Settings) -> Vec<&'static str> {
    let Settings { client, batch, .. } = settings;

    // With a URL, this command supplies its own default.
    let has_name = client.name != ClientSettings::default().name && client.name != DEFAULTS.name;
    let lacks_detector = |it: &Settings| {
        let is_chosen = it.batch.is_redact_detect_set.0 && it.local.place.is_none();
        is_chosen && !it.batch.redact_detect.0.has(Detectors::SECRETS)
    };
    let has_raw_rings = settings.has_rings_in_state_dir() && batch.redacted_on_request().is_some();
    let is_kafka = |it: &&Settings| it.target.scheme.routing == Routing::Partitions;
    let mut kafka = settings.all_destinations().filter(is_kafka);
    let lacks_watermarks = kafka.any(|it| it.session.watermarks_topic.is_none());

    let notes = [
        (!has_name, NO_NAME),
        (settings.all_destinations().any(lacks_detector), NO_DETECTOR),
        (has_raw_rings, RAW_RINGS),
        (lacks_watermarks, NO_WATERMARKS),
    ];
    notes.into_iter().filter_map(|(applies, note)| applies.then_some(note)).collect()
}
