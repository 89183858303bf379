//! Fuzz harnesses for log files and checkpoint files.

use std::path::Path;
use std::sync::LazyLock;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::batch::crc32c;
use logdrive::internals::cli::record::{Record, Structured};

use crate::parser::emitter::Sink;
use crate::parser::{Boundary, Format, Progress};
use crate::sidecar::files::parse::{Block, FileParser};
use crate::sidecar::files::{Now, checkpoint, config};

const RECORD_BYTES_MAX: usize = 128;

const OPTIONS: [&str; 5] = [
    "",
    "records = 'traces'\ntimestamp = 'auto'",
    "parse = 'json'",
    "encoding = 'latin1'",
    "records = 'traces'\nstrip_escapes = true\nparse = 'auto'",
];

static FORMATS: LazyLock<[Format; OPTIONS.len()]> = LazyLock::new(|| {
    OPTIONS.map(|options| {
        let tail: config::Tail =
            toml::from_str(&format!("path = '/a'\n{options}")).expect("valid TOML");
        tail.rules(None).expect("valid options").remove(0).format
    })
});

struct SizeCheck;

impl Sink for SizeCheck {
    fn push(&mut self, record: Record<'_, Structured<'_>>, _time: Option<u64>) {
        assert!(record.fits_its_fields() && record.body.text.len() <= RECORD_BYTES_MAX);
    }

    fn is_full(&self) -> bool {
        false
    }
}

/// A growing file of CRI, Docker, JSON or plain lines is consumed exactly to its end, in records
/// within the size limit.
pub fn log_file(file: &[u8]) {
    let (path, now) = (Path::new("/a"), Now { moment: Moment(0), wall: 1 << 60 });
    for format in &*FORMATS {
        let (mut parser, mut progress) = (FileParser::new(RECORD_BYTES_MAX), Progress::default());
        let mut offset = 0;
        for (end, boundary) in [
            (file.len() / 3, Boundary::EndOfFile { flush: false }),
            (file.len() / 2, Boundary::EndOfFile { flush: true }),
            (file.len(), Boundary::Final),
        ] {
            let (prefix, bytes) = (&file[..end], &file[offset..end]);
            let input = Block {
                path,
                links: &Default::default,
                pod: None,
                prefix,
                offset: offset as u64,
                bytes,
                boundary,
                holes_until: file.len() as u64 / 2,
            };
            offset += parser.parse(input, format, &mut progress, &mut SizeCheck, now);
            assert!(offset <= end);
        }
        assert_eq!(offset, file.len());
    }
}

/// Whatever decodes from a checkpoint file survives being written again. The input is also tried as
/// one entry of each format version, with the length and checksum that a fuzzer cannot guess.
pub fn checkpoint_file(input: &[u8]) {
    let header = checkpoint::encode_header(InstanceId([1; 16]), 1);
    let repaired = [64, 128].into_iter().filter_map(|path_start| {
        let path_bytes = u16::try_from(input.len().checked_sub(path_start)?).ok()?;
        let checked = [&input[4..48], &path_bytes.to_le_bytes(), &input[50..]].concat();
        Some([&header[..], &crc32c(&checked).to_le_bytes(), &checked].concat())
    });
    for file in repaired.chain([input.to_vec()]) {
        let Ok(decoded) = checkpoint::decode(&file) else { continue };
        let mut rewritten = header.clone();
        rewritten.extend(decoded.checkpoints.iter().flat_map(checkpoint::Checkpoint::encode));
        let again = checkpoint::decode(&rewritten).expect("current format version");
        assert!(!again.is_damaged);
        assert_eq!(again.checkpoints, decoded.checkpoints);
    }
}
