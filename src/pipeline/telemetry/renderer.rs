//! Renders the text of the statistics file.

use crate::pipeline::batcher::source::Unread;
use crate::pipeline::telemetry::site_rates::SiteActivity;
use crate::record::json;
use crate::record::volume::SiteCount;
use crate::stats::Health;
use crate::stats::json::{conditions_to_json, losses_to_json, problems_to_json};
use crate::storage::slots::StatsFileWriter;

/// The statistics file lists no further call sites once their JSON exceeds this size.
const SITES_BYTES_MAX: usize = 24 << 10;

/// What the statistics file says, apart from its writer and its time.
#[derive(PartialEq)]
pub(super) struct Content {
    pub(super) health: Health,
    pub(super) unread: Option<Unread>,
    /// The state of live control, as JSON.
    pub(super) control: String,
    pub(super) sites: Vec<SiteActivity>,
    pub(super) suppressed: u64,
}

/// Renders only the time again while the content stays the same. Tools need that time to tell a
/// silent process from a hung one.
pub(super) struct Renderer {
    /// The process ID, start time and other numbers by which tools tell whether the writer is still
    /// running. It has only digits and spaces, so it needs no JSON escaping.
    owner: String,
    /// The name of a client with several destinations. It has no character that JSON escapes.
    client: String,
    /// The content from which `members` was rendered.
    content: Option<Content>,
    members: String,
}

impl Renderer {
    pub(super) fn new(owner: String, client: &str) -> Self {
        Self { owner, client: client.to_owned(), content: None, members: String::new() }
    }

    pub(super) fn render(&mut self, mut content: Content, now_ms: u64) -> String {
        if self.content.as_ref() == Some(&content) {
            return self.text(now_ms);
        }

        self.members = self.members_of(&content, now_ms);
        let mut text = self.text(now_ms);
        if !StatsFileWriter::fits(&text) {
            // With hundreds of servers the text is too long, so their statistics are omitted.
            content.health.stats.sender.receivers.clear();
            content.health.delivery.servers.clear();
            self.members = self.members_of(&content, now_ms);
            text = self.text(now_ms);
        }

        self.content = Some(content);
        text
    }

    fn text(&self, now_ms: u64) -> String {
        let Self { owner, members, .. } = self;
        format!("{{\"owner\":\"{owner}\",\"written_ms\":{now_ms},{members}}}")
    }

    fn members_of(&self, content: &Content, now_ms: u64) -> String {
        let Content { health, unread, control, sites, suppressed } = content;
        let client = &self.client;
        let stats = health.stats.to_json();
        let problems = problems_to_json(&health.problems);
        let unread = unread.as_ref().map_or_else(|| "null".to_owned(), unread_as_json);
        let sites = sites_as_json(sites);
        let servers = conditions_to_json(&health.delivery.servers);
        let waiting_since_ms = health.delivery.waiting_since_ms(now_ms);
        let losses = losses_to_json(&health.losses);

        format!(
            "\"figures\":{stats},\"problems\":{problems},\"unread\":{unread},\"control\":{control},\
             \"sites\":{sites},\"suppressed\":{suppressed},\"servers\":{servers},\
             \"client\":\"{client}\",\"waiting_since_ms\":{waiting_since_ms},\"losses\":{losses}"
        )
    }
}

fn sites_as_json(sites: &[SiteActivity]) -> String {
    let mut out = Vec::new();
    for SiteActivity { count, suppressed, rate, suppressed_rate } in sites {
        let SiteCount { logger, file, line, template, records, bytes } = count;
        let separator = if out.is_empty() { "" } else { "," };
        let counts = format!(
            "{separator}{{\"records\":{records},\"bytes\":{bytes},\"suppressed\":{suppressed},\
             \"rate\":{rate:.1},\"suppressed_rate\":{suppressed_rate:.1},\"line\":{line}"
        );
        out.extend_from_slice(counts.as_bytes());
        for (name, text) in [("logger", logger), ("file", file), ("format", template)] {
            out.extend_from_slice(format!(",\"{name}\":").as_bytes());
            json::write_string(&mut out, text.as_bytes());
        }
        out.push(b'}');

        if out.len() > SITES_BYTES_MAX {
            break;
        }
    }
    format!("[{}]", String::from_utf8_lossy(&out))
}

fn unread_as_json(Unread { files, bytes, largest }: &Unread) -> String {
    let mut out = Vec::new();
    for (path, bytes) in largest {
        out.extend_from_slice(if out.is_empty() { b"{" } else { b",{" });
        out.extend_from_slice(b"\"path\":");
        json::write_string(&mut out, path.as_os_str().as_encoded_bytes());
        out.extend_from_slice(format!(",\"bytes\":{bytes}}}").as_bytes());
    }
    let largest = String::from_utf8_lossy(&out);
    format!("{{\"files\":{files},\"bytes\":{bytes},\"largest\":[{largest}]}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(suppressed: u64) -> Content {
        let control = "false".to_owned();
        Content { health: Health::default(), unread: None, control, sites: Vec::new(), suppressed }
    }

    #[test]
    fn unchanged_content_gets_a_new_time_without_being_rendered() {
        let mut renderer = Renderer::new("1 2".to_owned(), "");
        let first = renderer.render(content(0), 1_001);
        let members = renderer.members.as_ptr();

        assert_eq!(renderer.render(content(0), 2_002), first.replace("1001", "2002"));
        assert_eq!(renderer.members.as_ptr(), members);

        assert!(renderer.render(content(7), 3_003).contains("\"suppressed\":7,"));
    }
}
