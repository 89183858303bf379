//! `logdrive cat`: prints the records in receiver directories, without duplicates.

use std::error::Error;
use std::fs::File;
use std::io;
use std::io::{BufWriter, IsTerminal, Write};
use std::ops::RangeInclusive;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::time::Duration;

use crate::batch::RecordView;
use crate::inspect::catalogue::Catalogue;
use crate::inspect::records::CataloguedRecord;
use crate::inspect::timeline::{TIME_NAME, Timeline};
use crate::inspect::{records, snapshot, source, survey};
use crate::primitives::clock::UtcMillis;
use crate::record::line;
use clap::ValueEnum;

use crate::cli::filter::Filter;
use crate::cli::progress::Progress;
use crate::cli::record_json::SEVERITY_NAME;
use crate::cli::{Outcome, record_json, wrong_dir};
use crate::primitives::stdio;

/// The interval between checks for new data with `--follow`.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);

/// Print the records stored by receivers, without duplicates.
///
/// Merges all directories, topics and processes by time. Each thread's records keep their order
/// within a topic. Records that arrived very late (after 128 MiB or 65,536 newer batches) may be
/// out of order.
///
/// Prints what was stored when it started, also while receivers are running. Says on standard error
/// if retention deletes records before they are read.
///
/// Exits with 1 if some data is unreadable; run "logdrive verify" for details.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive cat logs --since 10m --level warn
  logdrive cat logs --follow --where order=4711")]
pub(crate) struct Arguments {
    /// Receiver data directories.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// Only print records of this topic.
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    filter: Filter,
    /// Output format [default: line on a terminal, otherwise text].
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Sort order.
    #[arg(long, value_enum, default_value_t = Order::Time)]
    order: Order,
    /// Keep printing new records as they arrive.
    #[arg(short, long)]
    follow: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Format {
    /// The raw message and a newline.
    Text,
    /// One object per record. Invalid UTF-8 appears as "value_base64" in a message and as
    /// {"base64":"..."} in a key or attribute. A duplicate attribute name gets the suffix _2.
    Json,
    /// Time, severity, message and attributes, with control characters escaped.
    Line,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Order {
    /// By timestamp.
    Time,
    /// By process, then in logging order. Reads all data before printing.
    Process,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let topic = arguments.topic.as_deref();
    if source::files(&arguments.dirs, topic)?.is_empty()
        && let Outcome::Bad = wrong_dir::explain(&arguments.dirs, topic)
    {
        return Ok(Outcome::Bad);
    }
    wrong_dir::warn_of_renamed(&arguments.dirs);
    let is_terminal = io::stdout().is_terminal();
    let mut printer = Printer {
        out: BufWriter::with_capacity(1 << 20, io::stdout().lock()),
        format: arguments.format.unwrap_or(if is_terminal { Format::Line } else { Format::Text }),
        line: String::new(),
        filter: &arguments.filter,
        times: arguments.filter.times(),
    };
    let printed = match arguments.order {
        Order::Time => print_by_time(arguments, &mut printer),
        Order::Process if arguments.follow => {
            return Err("--follow cannot be used with --order process".into());
        }
        Order::Process => print_by_process(arguments, &mut printer),
    };
    let damaged = match printed {
        // The reader closed the pipe, as `head` does. That is not an error.
        Err(error) if is_broken_pipe(&*error) => return Ok(Outcome::Good),
        printed => printed?,
    };
    if damaged == 0 {
        return Ok(Outcome::Good);
    }
    report_damage(damaged);
    Ok(Outcome::Bad)
}

fn report_damage(places: u64) {
    stdio::remark(format_args!(
        "logdrive: {places} ranges could not be read; run `logdrive verify` for details"
    ));
}

fn report_skipped() {
    stdio::remark(format_args!("logdrive: some records were deleted before they could be read"));
}

fn is_broken_pipe(error: &(dyn Error + 'static)) -> bool {
    let error = error.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Returns whether standard output is a regular file. Only then is progress shown, since it would
/// otherwise disturb the records or a pager.
fn is_stdout_a_file() -> bool {
    let file = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    file.and_then(|file| file.metadata()).is_ok_and(|metadata| metadata.is_file())
}

/// Prints in time order, and returns the number of unreadable ranges.
fn print_by_time(
    arguments: &Arguments,
    printer: &mut Printer<'_, impl Write>,
) -> Result<u64, Box<dyn Error>> {
    let mut timeline = Timeline::of(&arguments.dirs, arguments.topic.as_deref())?;
    timeline.restrict_to(printer.times.clone());
    let mut progress = Progress::start(is_stdout_a_file());
    let mut reported = 0;
    loop {
        while timeline.read(|record| Ok::<_, Box<dyn Error>>(printer.print(record)?))? {
            progress.show(|| timeline.progress());
        }
        let damaged = timeline.damaged();
        if arguments.follow && damaged > reported {
            report_damage(damaged);
            reported = damaged;
        }
        printer.out.flush()?;
        if timeline.take_skipped() {
            report_skipped();
        }
        if !arguments.follow {
            return Ok(damaged);
        }
        std::thread::sleep(FOLLOW_INTERVAL);
        timeline.rescan()?;
    }
}

/// Prints the records grouped by process, each group in the order in which it was logged. Returns
/// the number of corrupt byte ranges found in the segment files.
fn print_by_process(
    arguments: &Arguments,
    printer: &mut Printer<'_, impl Write>,
) -> Result<u64, Box<dyn Error>> {
    let files = snapshot::take(&arguments.dirs, arguments.topic.as_deref())?;
    let (catalogue, mut has_skipped) = Catalogue::of_snapshot(&files)?;
    let print = |record: &CataloguedRecord<'_>| Ok::<_, Box<dyn Error>>(printer.print(record)?);
    has_skipped |= records::for_each_stored(&catalogue, |index| files[index].open(), print)?;
    printer.out.flush()?;
    if has_skipped {
        report_skipped();
    }
    Ok(catalogue.damaged)
}

struct Printer<'a, W: Write> {
    out: W,
    format: Format,
    line: String,
    filter: &'a Filter,
    times: RangeInclusive<i64>,
}

impl<W: Write> Printer<'_, W> {
    fn print(&mut self, record: &CataloguedRecord<'_>) -> io::Result<()> {
        if !self.times.contains(&record.view.timestamp_ms) || !self.filter.matches(&record.view) {
            return Ok(());
        }
        self.line.clear();
        match self.format {
            Format::Text => {
                // A loss report is generated by logdrive, so it is not part of the application's
                // text.
                if record.view.headers().any(|(name, _)| name == survey::LOSS_NAME) {
                    return Ok(());
                }
                self.out.write_all(record.view.value.unwrap_or_default())?;
                return self.out.write_all(b"\n");
            }
            Format::Json => return record_json::write(&mut self.out, record),
            Format::Line => log_line(&mut self.line, &record.view),
        }
        self.out.write_all(self.line.as_bytes())
    }
}

fn log_line(out: &mut String, record: &RecordView<'_>) {
    // Only the first header of each name is logdrive's. An application attribute may share the
    // name.
    let place = |own: &[u8]| record.headers().position(|(name, _)| name == own);
    let places = [place(SEVERITY_NAME), place(TIME_NAME)];
    let severity = places[0].and_then(|place| record.headers().nth(place)?.1);
    let attributes = record.headers().enumerate().filter(|(at, _)| !places.contains(&Some(*at)));
    let attributes = attributes.map(|(_, attribute)| attribute);
    let (time, text) = (UtcMillis(record.timestamp_ms), record.value.unwrap_or_default());
    line::append(out, time, severity, text, attributes);
    out.push('\n');
}
