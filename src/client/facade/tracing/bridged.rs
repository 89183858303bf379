//! The call site of a `log` record that `tracing-log` has turned into an event.

use std::fmt;

use tracing_core::field::Visit;
use tracing_core::{Event, Field};

use crate::client::facade::adapter::Site;

/// The maximum length of a target, module or path. Of a longer path, the end is kept.
const TEXT_BYTES_MAX: usize = 256;

/// A copy of the event's fields that name the call site, which are only lent to a visitor.
#[derive(Default)]
pub(super) struct BridgedSite {
    target: Text,
    module: Text,
    file: Text,
    line: Option<u32>,
}

struct Text {
    bytes: [u8; TEXT_BYTES_MAX],
    length: usize,
}

impl BridgedSite {
    pub(super) fn of(event: &Event<'_>) -> Self {
        let mut site = Self::default();
        event.record(&mut site);
        site
    }

    pub(super) fn site(&self) -> Site<'_> {
        Site {
            target: self.target.get(),
            module: Some(self.module.get()),
            file: Some(self.file.get()),
            line: self.line,
        }
    }
}

impl Visit for BridgedSite {
    fn record_str(&mut self, field: &Field, value: &str) {
        let start = || &value[..value.floor_char_boundary(TEXT_BYTES_MAX)];
        let end = || {
            let excess = value.len().saturating_sub(TEXT_BYTES_MAX);
            &value[value.ceil_char_boundary(excess)..]
        };

        match field.name() {
            "log.target" => self.target.set(start()),
            "log.module_path" => self.module.set(start()),
            "log.file" => self.file.set(end()),
            _ => {}
        }
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "log.line" {
            self.line = value.try_into().ok();
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

impl Default for Text {
    fn default() -> Self {
        Self { bytes: [0; _], length: 0 }
    }
}

impl Text {
    fn set(&mut self, text: &str) {
        self.bytes[..text.len()].copy_from_slice(text.as_bytes());
        self.length = text.len();
    }

    fn get(&self) -> &str {
        str::from_utf8(&self.bytes[..self.length]).unwrap_or_default()
    }
}
