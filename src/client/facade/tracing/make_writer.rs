//! [`Writer`] as the destination of `tracing_subscriber::fmt`.

use std::io;

use tracing_core::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use crate::client::facade::adapter::Adapter;
use crate::client::facade::tracing::{severity, site};
use crate::client::facade::writer::{Line, Writer};

/// Writes one formatted event. Created by [`Writer`] as a `MakeWriter`.
#[derive(Debug)]
#[non_exhaustive]
pub struct EventWriter<'a> {
    adapter: &'a Adapter,
    line: Line,
}

impl<'a> MakeWriter<'a> for Writer {
    type Writer = EventWriter<'a>;

    fn make_writer(&'a self) -> EventWriter<'a> {
        EventWriter { adapter: &self.adapter, line: Line::new(self.line.severity) }
    }

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> EventWriter<'a> {
        let mut line = Line::new(severity(*metadata.level()));
        line.decision = Some(self.adapter.admit(line.severity, Some(site(metadata))));
        EventWriter { adapter: &self.adapter, line }
    }
}

impl io::Write for EventWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.line.write(self.adapter, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.line.finish(self.adapter);
        Ok(())
    }
}

impl Drop for EventWriter<'_> {
    fn drop(&mut self) {
        self.line.finish(self.adapter);
    }
}
