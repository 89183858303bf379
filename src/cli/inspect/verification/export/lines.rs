//! Reads an export of JSON lines.

use std::io::{self, BufRead, Read as _};

use crate::inspect::verification::export::document::Document;
use crate::inspect::verification::export::{Documents, Kind, Visit};

/// The longest line. The largest record has 16 MiB, before its text is escaped.
const LINE_BYTES_MAX: u64 = 128 << 20;
/// The most characters of a line that an error quotes.
const QUOTED_CHARS_MAX: usize = 120;
const UTF16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];
const GZIP_MARK: &[u8] = b"\x1f\x8b";

pub(crate) struct Lines<R> {
    /// `None` once it has been read.
    input: Option<R>,
    /// The time from which the user says that the export has all documents.
    since_ms: Option<i64>,
}

impl<R> Lines<R> {
    pub(crate) fn new(input: R, since_ms: Option<i64>) -> Self {
        Self { input: Some(input), since_ms }
    }
}

impl<R: BufRead> Documents for Lines<R> {
    fn name(&self) -> String {
        "the export".to_owned()
    }

    fn read(&mut self, _kind: Kind, _from_ms: i64, visit: Visit<'_>) -> io::Result<()> {
        let Some(mut input) = self.input.take() else { return Ok(()) };
        let mut line = Vec::new();

        for number in 1_u64.. {
            line.clear();
            if input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
                break;
            }
            let failed = |cause| io::Error::other(format!("line {number} {cause}"));
            read_line(&line, visit).map_err(failed)?;
        }
        Ok(())
    }

    fn covers_from_ms(&self) -> Option<i64> {
        self.since_ms
    }
}

/// Passes the document in `line` to `visit`, or says what is wrong with the line.
fn read_line(line: &[u8], visit: Visit<'_>) -> Result<(), String> {
    if line.len() as u64 == LINE_BYTES_MAX {
        return Err(format!("exceeds {LINE_BYTES_MAX} bytes; print one JSON object on each line"));
    }
    if UTF16_MARKS.iter().any(|mark| line.starts_with(mark)) {
        return Err("is in UTF-16; save the export as UTF-8".to_owned());
    }
    if line.starts_with(GZIP_MARK) {
        return Err("is compressed; pass the export through gunzip".to_owned());
    }

    let text = String::from_utf8_lossy(line);
    let text = text.trim_start_matches('\u{feff}').trim_ascii();
    if text.is_empty() {
        return Ok(());
    }

    let quoted = || {
        format!(
            "{:.QUOTED_CHARS_MAX$}",
            logdrive::internals::cli::record::line::plain(text.as_bytes())
        )
    };
    match Document::parse(text) {
        Ok(document) => visit(&document, line.len()).map_err(|it| format!("{it}: {}", quoted())),
        Err(error) if error.is_eof() && !line.ends_with(b"\n") => {
            Err("is cut off, so the export is incomplete; export it again".to_owned())
        }
        Err(_) => Err(format!("is not one whole JSON object, as `jq -c` prints it: {}", quoted())),
    }
}
