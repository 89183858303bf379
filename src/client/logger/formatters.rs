//! Lets an adapter tell the files and streams of its client about its framework's formatter.

use std::io;

use crate::client::logger::writer::RecordWriter;
use crate::config::Settings;
use crate::outputs::local::Margins;

/// The destinations that an adapter's formatter writes to. It is the result of
/// `AdapterApi::formatter`.
#[derive(Clone, Copy)]
pub struct FormatterControl<'l> {
    pub(super) writer: &'l RecordWriter,
}

impl<'l> FormatterControl<'l> {
    /// Notes that the adapter has a formatter, whose first line may be yet to come.
    pub fn announce(self) {
        for destination in self.destinations() {
            destination.local.formatting.expect_formatter();
        }
    }

    /// Writes the formatter's header, now and in each new file. The caller first flushes the local
    /// destinations, if earlier records may be pending.
    pub fn begin(self, margins: &Margins) -> io::Result<()> {
        self.write(|it| it.local.formatting.begin(margins, it.local.mode()))
    }

    /// Writes the formatter's footer. The caller first flushes the local destinations.
    pub fn end(self, footer: &[u8]) -> io::Result<()> {
        self.write(|it| it.local.formatting.end(footer, it.local.mode()))
    }

    /// One destination's failure does not keep the others from being written.
    fn write(self, write: impl Fn(&Settings) -> io::Result<()>) -> io::Result<()> {
        let mut outcome = Ok(());
        for destination in self.destinations().filter(|it| it.writes_adapter_lines()) {
            outcome = outcome.and(write(destination));
        }
        outcome
    }

    fn destinations(self) -> impl Iterator<Item = &'l Settings> {
        self.writer.core.fork_chain().settings().all_destinations()
    }
}
