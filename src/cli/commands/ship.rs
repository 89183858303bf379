//! `logdrive ship`: sends each line of files or standard input as a record.

use std::error::Error;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use logdrive::internals::cli::config::ConfigExt;
use logdrive::internals::cli::record::{HEAD_BYTES, line};
use logdrive::internals::cli::slots::{SlotDirs, survey, volume};
use logdrive::internals::cli::stats::Losses;
use logdrive::internals::cli::util::counted;
use logdrive::{Client, Code, Severity};

use crate::parser::encoding;
use crate::shared::client_kind::ClientKind;
use crate::shared::delivery::Delivery;
use crate::shared::input::{Chunk, Counted, Input};
use crate::shared::summary::Summary;
use crate::shared::target::Target;
use crate::shared::{Outcome, delivery, finder, input, target};
use crate::stdio;

/// How long to wait for input before checking for a stop signal.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum buffered length of a line. It exceeds the largest possible record.
const LINE_BYTES_MAX: usize = 1 << 20;
/// The highest allowed value of `record.bytes_max`.
const RECORD_BYTES_MAX: usize = 900_000;
/// The maximum number of oversized lines reported individually. All are counted.
const TOO_LARGE_REPORTED_MAX: u64 = 10;
/// The file name that stands for standard input.
const STANDARD_INPUT: &str = "-";

/// Send files or standard input, one record per line.
///
/// Lines are sent unchanged; gzip and UTF-16 with a byte-order mark are decoded first. Reading
/// pauses when the spool is full. On SIGTERM or SIGINT, lines that were read but cannot be spooled
/// within a second are counted as refused (stopped). In input without line feeds, carriage returns
/// end the lines.
///
/// No checkpoint is kept: shipping a file twice duplicates it. Use "logdrive sidecar" to tail
/// files. Records spooled by a killed run are delivered by the next run with the same spool and
/// name ("ship", unless LOGDRIVE_NAME or the URL sets another).
///
/// Exits with 0 if everything was acknowledged, 1 if records were refused, dropped or remain in the
/// spool ("stored") or a file was unreadable, and 2 on a usage or startup error.
#[derive(clap::Args)]
#[command(after_help = "Example:
  logdrive ship --to kafka://broker:9092/app app.log app.log.1.gz")]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Spool directory for waiting records [default: that of the option spool.dir].
    #[arg(long, value_name = "DIR")]
    spool: Option<PathBuf>,
    /// Print the summary as JSON on standard output.
    #[arg(long)]
    json: bool,
    /// Give up after this time without an acknowledgement, such as 30s, at the end of the input or
    /// with a full spool. Waiting records stay in the spool [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = delivery::parse_duration)]
    deadline: Option<Duration>,
    /// Input files, or - for standard input [default: -].
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let mut config =
        arguments.target.config_with_destinations(&target::SHIP, arguments.spool.as_deref())?;
    config.make_stream_private();
    let is_named = config.settings()?.client.name != target::SHIP.name;
    let kind = if is_named { ClientKind::NamedInput } else { ClientKind::LocalInput };
    kind.apply_to(&mut config);

    // Open the files before starting the client. It is a usage error if none can be opened.
    let mut opened = Opened::of(&arguments.files)?;
    let settings = config.settings()?;
    let former_roots = survey::at_open(&settings);
    for warning in survey::warnings(&settings, &former_roots) {
        stdio::remark(format_args!("logdrive: {}", line::plain(warning.message.as_bytes())));
    }

    let client = Client::start(&config)?;
    if !client.is_enabled(Severity::Info) {
        return Err(
            "the option `level` would discard every line, because ship sends lines as INFO; \
                    remove it, or use `logdrive sidecar`, which detects severities"
                .into(),
        );
    }

    let is_stopping = delivery::stop_flag()?;
    let mut delivery = Delivery::start(client.clone(), arguments.deadline, is_stopping.clone());
    let record_bytes_max = config.settings()?.ring.record_bytes_max;
    let chunks = input::read(std::mem::take(&mut opened.inputs), is_stopping)?;
    let is_whole = Shipper::new(&mut delivery, record_bytes_max).ship(&chunks);
    let has_given_up = delivery.has_given_up();
    let cause = if delivery.is_pipe_closed() {
        "the reader has closed the pipe"
    } else {
        "no acknowledgement within --deadline"
    };
    let summary = delivery.finish();
    let unread = opened.unread_bytes();

    if arguments.json {
        stdio::print(&summary.json_with("unread_bytes", unread)?)?;
    } else {
        stdio::remark(format_args!("{}", summary.text()));
    }
    let risk = volume::risk(&SlotDirs::of(&settings));
    if summary.stored > 0 && !risk.is_empty() {
        let records = counted(summary.stored, "record");
        stdio::remark(format_args!("logdrive: left {records} in the spool{risk}"));
    }
    if has_given_up {
        stdio::remark(format_args!("logdrive: {cause}; not read: {unread} bytes of the files"));
    }

    let mut is_good = is_whole && opened.is_whole && !has_given_up;
    for (name, _) in config.additional_destinations()? {
        let stats = client.destination_stats(name).unwrap_or_default();
        let summary = Summary::of(&stats, Losses::of(&stats), summary.seconds);
        stdio::remark(format_args!("destination {name}: {}", summary.text()));
        is_good &= matches!(summary.outcome(), Outcome::Good);
    }
    Ok(if is_good { summary.outcome() } else { Outcome::Bad })
}

/// The opened inputs.
struct Opened {
    inputs: Vec<Input>,
    /// Whether every file could be opened.
    is_whole: bool,
    /// The total size of the regular files. Pipes have no known size.
    bytes: u64,
    /// The number of bytes read from the regular files.
    read: Arc<AtomicU64>,
}

impl Opened {
    /// Opens `files`, or standard input if there are none, and reports those that fail.
    fn of(files: &[PathBuf]) -> Result<Self, Box<dyn Error>> {
        let mut opened =
            Self { inputs: Vec::new(), is_whole: true, bytes: 0, read: Arc::default() };
        let mut errors = Vec::new();
        let standard_input = [PathBuf::from(STANDARD_INPUT)];
        for path in if files.is_empty() { &standard_input } else { files } {
            if let Err(error) = opened.add(path) {
                errors.push(format!("{}: {error}", finder::shown(path)));
            }
        }

        if opened.inputs.is_empty() {
            return Err(errors.join("; ").into());
        }
        for error in errors {
            stdio::remark(format_args!("logdrive: {error}"));
            opened.is_whole = false;
        }
        Ok(opened)
    }

    fn unread_bytes(&self) -> u64 {
        // Relaxed: the count is only displayed.
        self.bytes.saturating_sub(self.read.load(Ordering::Relaxed))
    }

    fn add(&mut self, path: &Path) -> io::Result<()> {
        if path == Path::new(STANDARD_INPUT) {
            let name = "standard input".to_owned();
            self.inputs.push(Input { name, source: Box::new(io::stdin()) });
            return Ok(());
        }

        let file = File::open(path)?;
        let metadata = file.metadata()?;
        // Opening a directory works, reading it does not.
        if metadata.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }

        let name = finder::shown(path);
        if metadata.is_file() {
            self.bytes += metadata.len();
            let source = Box::new(Counted { source: file, count: self.read.clone() });
            self.inputs.push(Input { name, source });
        } else {
            self.inputs.push(Input { name, source: Box::new(file) });
        }
        Ok(())
    }
}

/// Logs one record per line, including a last line without a newline.
struct Shipper<'a> {
    delivery: &'a mut Delivery,
    /// The option `record.bytes_max`.
    record_bytes_max: u64,
    /// The name of the current input.
    input: String,
    /// The number of lines read from the current input.
    lines: u64,
    /// The start of the current input, which decides its line ending.
    prefix: Vec<u8>,
    /// The incomplete current line.
    line: Vec<u8>,
    /// Lines that were refused as too large, over all inputs.
    too_large: u64,
    /// Whether every input could be read to its end.
    is_whole: bool,
}

impl<'a> Shipper<'a> {
    fn new(delivery: &'a mut Delivery, record_bytes_max: u64) -> Self {
        Self {
            delivery,
            record_bytes_max,
            input: String::new(),
            lines: 0,
            prefix: Vec::new(),
            line: Vec::new(),
            too_large: 0,
            is_whole: true,
        }
    }

    /// Ships all input. Returns false if an input could not be read to its end.
    fn ship(mut self, chunks: &Receiver<Chunk>) -> bool {
        loop {
            match chunks.recv_timeout(POLL_INTERVAL) {
                Ok(Chunk::Begin(name)) => {
                    self.input = name;
                    self.lines = 0;
                    self.prefix.clear();
                }
                Ok(Chunk::Bytes(bytes)) => self.ship_chunk(&bytes),
                Ok(Chunk::End(error)) => self.end(error),
                // The reader is blocked on an idle input, so everything that it read has been
                // shipped.
                Err(RecvTimeoutError::Timeout) if self.delivery.is_stopping() => break,
                Err(RecvTimeoutError::Timeout) => self.delivery.show(),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }

        if !self.line.is_empty() {
            // A partial line remains only after a stop signal.
            self.delivery.count_stopped();
        }
        self.is_whole
    }

    fn end(&mut self, error: Option<io::Error>) {
        if !self.line.is_empty() {
            self.ship_line();
        }
        if let Some(error) = error {
            let Self { input, lines, .. } = self;
            match lines {
                0 => stdio::remark(format_args!("logdrive: {input}: {error}")),
                _ => stdio::remark(format_args!("logdrive: {input}, after line {lines}: {error}")),
            }
            self.is_whole = false;
        }
    }

    /// Ships the lines that end in this chunk, and buffers the incomplete last one.
    fn ship_chunk(&mut self, bytes: &[u8]) {
        let room = encoding::PREFIX_BYTES - self.prefix.len();
        self.prefix.extend_from_slice(&bytes[..room.min(bytes.len())]);

        if encoding::uses_cr(&self.prefix, bytes) {
            // The buffer may have a carriage return that was not known to end a line.
            let buffered = std::mem::take(&mut self.line);
            self.split(&buffered, b'\r');
            self.split(bytes, b'\r');
        } else {
            self.split(bytes, b'\n');
        }
    }

    fn split(&mut self, mut bytes: &[u8], ending: u8) {
        while let Some(end) = memchr::memchr(ending, bytes) {
            self.append(&bytes[..end]);
            self.ship_line();
            bytes = &bytes[end + 1..];
        }
        self.append(bytes);
    }

    /// Appends `bytes` to the current line, keeping at most `LINE_BYTES_MAX` bytes. That exceeds
    /// the largest record, so a truncated line is refused as too large and never sent incomplete.
    fn append(&mut self, bytes: &[u8]) {
        let room = LINE_BYTES_MAX.saturating_sub(self.line.len());
        self.line.extend_from_slice(&bytes[..room.min(bytes.len())]);
    }

    fn ship_line(&mut self) {
        self.lines += 1;
        // The summary counts every refusal, whatever its reason.
        let logged = self.delivery.log(|client| client.log(Severity::Info, &self.line));
        if logged == Err(Code::RecordTooLarge) {
            self.too_large += 1;
            if self.too_large <= TOO_LARGE_REPORTED_MAX {
                self.report_too_large();
            }
        }
        self.line.clear();
    }

    fn report_too_large(&self) {
        let Self { input, lines, record_bytes_max, .. } = self;
        let remedy = if self.line.len() + HEAD_BYTES <= RECORD_BYTES_MAX {
            format!("raise the limit with --set record.bytes_max={RECORD_BYTES_MAX}")
        } else {
            "split the line, which exceeds the highest possible limit".to_owned()
        };
        stdio::remark(format_args!(
            "logdrive: {input}, line {lines}: refused, it is larger than \
             record.bytes_max={record_bytes_max}: {remedy}"
        ));
    }
}
