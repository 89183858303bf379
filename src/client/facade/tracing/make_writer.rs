//! [`Writer`] as the destination of `tracing_subscriber::fmt`.

use std::{fmt, io};

use tracing_core::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use crate::client::facade::adapter::Adapter;
use crate::client::facade::tracing::{severity, site};
use crate::client::facade::writer::{Line, Writer};

/// Writes one formatted event. Created by [`Writer`] as a `MakeWriter`.
///
/// ```
/// let client = logdrive::Client::for_tests()?;
/// tracing_subscriber::fmt().with_writer(logdrive::facade::Writer::new(&client)).init();
/// tracing::warn!("slow");
/// assert_eq!(client.logged()[0].severity, logdrive::Severity::Warn);
/// # Ok::<(), logdrive::Error>(())
/// ```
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
        let severity = severity(*metadata.level());
        let mut line = Line::new(Some(severity));
        line.decision = Some(self.adapter.admit(severity, Some(site(metadata))));
        EventWriter { adapter: &self.adapter, line }
    }
}

impl io::Write for EventWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.line.write(self.adapter, bytes);
        Ok(bytes.len())
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) -> io::Result<()> {
        self.line.write_formatted(self.adapter, text);
        Ok(())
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
