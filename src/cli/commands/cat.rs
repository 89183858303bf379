//! `logdrive cat`: prints the records of receivers or of Kafka topics, without duplicates.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs::File;
use std::io;
use std::io::{BufWriter, IsTerminal, Write};
use std::ops::RangeInclusive;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use logdrive::internals::cli::batch::Origin;
use logdrive::internals::cli::config::Settings;
use logdrive::internals::cli::segments::snapshot::ListedFile;
use logdrive::internals::cli::segments::{snapshot, source};
use logdrive::internals::cli::time::{Clock, unix_ms};

use crate::consumer::Consumer;
use crate::consumer::receivers::Receivers;
use crate::inspect::catalogue::Catalogue;
use crate::inspect::records;
use crate::inspect::records::CataloguedRecord;
use crate::inspect::timeline::{Selector, Timeline, tail};
use crate::shared::empty_answer::EmptyAnswer;
use crate::shared::filter::Filter;
use crate::shared::gap_report::GapReport;
use crate::shared::printer::{Format, Printer};
use crate::shared::progress::Progress;
use crate::shared::stored::Stored;
use crate::shared::terminal_view::TerminalView;
use crate::shared::{Outcome, wrong_dir};
use crate::stdio;

const NANOS_PER_MILLI: u64 = 1_000_000;
const MINUTE_MS: i64 = 60_000;
/// How many of the newest records `--lines` reads from directories in turn, beyond those that it
/// prints, before it reads everything. The first is a margin for batches that overtook each other.
const RECENT_RECORDS: [u64; 4] = [1 << 13, 1 << 16, 1 << 19, 1 << 22];
/// How far back it looks in turn with a URL.
const RECENT_MS: [i64; 4] =
    [MINUTE_MS, 30 * MINUTE_MS, 12 * 60 * MINUTE_MS, 7 * 24 * 60 * MINUTE_MS];
/// How far ahead of the latest write a record may be before `--lines` doubts its position.
const AHEAD_MS_MAX: i64 = 5_000;
/// The interval between checks for new data with `--follow`.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);
/// The same for URLs, where a check sends a request to every server.
const REMOTE_FOLLOW_INTERVAL: Duration = Duration::from_millis(250);
/// The number of those intervals between two checks for gaps.
const INTERVALS_PER_GAP_CHECK: u64 = 100;

/// Print the records stored by receivers or in Kafka, without duplicates.
///
/// Merges all directories, topics and processes by time. Each thread's records keep their order
/// within a topic. Records that arrived very late (after 128 MiB or 65,536 newer batches) may be
/// out of order. A record that is dated in the future appears among those that its process logged
/// next. --since finds it by the time that it states, unless it was stored over an hour before.
///
/// Prints what was stored when it started, also while receivers are running. Standard error names
/// the gaps in each client's records, and says if retention deletes records before they are read.
///
/// Reading Kafka joins no consumer group and commits nothing. If a partition is unavailable for
/// request.timeout (30s), the command exits with 2; with --follow, it keeps trying. It does the
/// same if a receiver does not answer, after printing what the others have.
///
/// There is no index, so pass --since or -n to search a large store. --search is fastest if each of
/// its alternatives requires a rare word, as in 'timeout|refused'. An expression without one, such
/// as '[0-9]{16}' or '404', takes several times as long.
///
/// Exits with 1 if some data is unreadable; run "logdrive verify" for details. Gaps do not change
/// the exit code. See docs/receivers.md.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive cat logs --since 10m --level warn
  logdrive cat logs --name shop --origin -n 20
  logdrive cat logs --search 'timeout|KeyError' -i
  logdrive cat logs --name shop --name payments --exclude 'GET /health'
  logdrive cat logs --follow --where order=4711
  logdrive cat receivers://logs1:9092,logs2:9092/app --since 10m
  logdrive cat kafka://broker:9092/app --since 10m")]
pub(crate) struct Arguments {
    /// Receiver data directories, or receivers:// or kafka:// URLs with any TLS and SASL options. A
    /// URL's topic is read, and its name selects nothing [default: $LOGDRIVE_URL].
    #[arg(value_name = "DIR|URL")]
    sources: Vec<PathBuf>,
    /// Only print records of this topic.
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    filter: Filter,
    /// Output format [default: line with --search, otherwise text]. Without it, a terminal gets
    /// lines with colours, unless NO_COLOR is set, and with stack traces indented below them.
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Start each line with the host and the name of the client that logged it. The JSON format
    /// always has them.
    #[arg(long)]
    origin: bool,
    /// Only print the last N of the matching records. With --follow, new ones come after them.
    #[arg(short = 'n', long, value_name = "N")]
    lines: Option<usize>,
    /// Sort order.
    #[arg(long, value_enum, default_value_t = Order::Time)]
    order: Order,
    /// Keep printing new records as they arrive.
    #[arg(short, long)]
    follow: bool,
    /// With a URL, stop reading about a minute after --until. That is faster, but omits records
    /// that were delivered late, as after an outage.
    #[arg(long, requires = "until", conflicts_with = "follow")]
    stop_early: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Order {
    /// By timestamp.
    Time,
    /// By process, then in logging order. Reads all data before printing. Not for URLs.
    Process,
}

impl Arguments {
    fn printer(&self) -> Result<Printer<impl Write>, String> {
        let out = BufWriter::with_capacity(1 << 20, io::stdout().lock());
        let format = match self.format {
            Some(format) => format,
            None if io::stdout().is_terminal() => {
                let view = TerminalView::new(self.filter.patterns()?);
                return Ok(Printer::with_view(out, view, self.origin));
            }
            None if self.filter.searches_whole_record() => Format::Line,
            None => Format::Text,
        };
        Ok(Printer::new(out, format, self.origin))
    }

    fn gap_report<'a>(&'a self, stored: &'a Stored<'a>) -> Result<GapReport<'a>, Box<dyn Error>> {
        GapReport::new(stored, self.topic.as_deref(), &self.filter)
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let topic = arguments.topic.as_deref();
    let stored = &match arguments.sources.as_slice() {
        [] => Stored::of_environment()?,
        sources => Stored::parse(sources)?,
    };
    match stored {
        Stored::Directories(dirs) => {
            if source::files(dirs, topic)?.is_empty()
                && let Outcome::Bad = wrong_dir::explain(dirs, topic)
            {
                return Ok(Outcome::Bad);
            }
            wrong_dir::warn_of_renamed(dirs);
        }
        Stored::Topics(_) if topic.is_some() => {
            return Err("--topic is for directories; write kafka://BROKER/TOPIC".into());
        }
        Stored::Topics(_) | Stored::Receivers(_) if arguments.order == Order::Process => {
            return Err("--order process is for directories; URLs are read in time order".into());
        }
        Stored::Topics(_) | Stored::Receivers(_) => {}
    }

    let mut printer = arguments.printer()?;
    let now_ms = (Clock::start().wall_nanos() / NANOS_PER_MILLI).cast_signed();
    let printed = match arguments.order {
        Order::Time => print_by_time(arguments, stored, now_ms, &mut printer),
        Order::Process if arguments.follow => {
            return Err("--follow cannot be used with --order process".into());
        }
        Order::Process => print_by_process(arguments, stored, now_ms, &mut printer),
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

fn report_early_stop() {
    stdio::remark(format_args!(
        "logdrive: stopped reading soon after --until; omit --stop-early to find records that \
         were delivered late"
    ));
}

fn explain_empty(
    arguments: &Arguments,
    stored: &Stored<'_>,
    times: &RangeInclusive<i64>,
    records_read: u64,
) {
    // No stored record was asked for, and so the search may have stopped before it found one.
    if arguments.lines == Some(0) {
        return;
    }

    let answer = EmptyAnswer { stored, filter: &arguments.filter, times, records_read };
    answer.explain(|| open_timeline(arguments, stored, times, None));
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
    stored: &Stored<'_>,
    now_ms: i64,
    printer: &mut Printer<impl Write>,
) -> Result<u64, Box<dyn Error>> {
    let times = arguments.filter.times(now_ms);
    let mut timeline = match arguments.lines {
        Some(count) => print_last(arguments, stored, &times, now_ms, count, printer)?,
        None => print_stored(arguments, stored, &times, printer)?,
    };

    let mut gaps = arguments.gap_report(stored)?;
    let mut reported = 0;
    let mut reported_unreachable = Vec::new();
    let mut interval = 0;
    loop {
        let damaged = timeline.damaged();
        if arguments.follow && damaged > reported {
            report_damage(damaged);
            reported = damaged;
        }
        printer.flush()?;
        if timeline.take_skipped() {
            report_skipped();
        }

        let unreachable = timeline.source().unreachable();
        if !unreachable.is_empty() && !arguments.follow {
            return Err(unreachable.join("; ").into());
        }
        for text in unreachable.iter().filter(|text| !reported_unreachable.contains(*text)) {
            stdio::remark(format_args!("logdrive: {text}; still trying"));
        }
        reported_unreachable = unreachable;

        if timeline.source().has_stopped_early() {
            report_early_stop();
        }
        if interval == 0 && !printer.has_records() {
            explain_empty(arguments, stored, &times, timeline.records_read());
        }
        if interval % INTERVALS_PER_GAP_CHECK == 0 {
            gaps.check(&mut timeline)?;
        }
        interval += 1;

        if !arguments.follow {
            return Ok(damaged);
        }
        std::thread::sleep(match stored {
            Stored::Directories(_) => FOLLOW_INTERVAL,
            Stored::Topics(_) | Stored::Receivers(_) => REMOTE_FOLLOW_INTERVAL,
        });
        timeline.rescan()?;
        while print_next(&mut timeline, &times, printer)? {}
    }
}

/// Finds the last `count` records within `times`. It reads older records only if the recent ones
/// are too few. Returns a timeline that continues after them.
fn print_last(
    arguments: &Arguments,
    stored: &Stored<'_>,
    times: &RangeInclusive<i64>,
    now_ms: i64,
    count: usize,
    printer: &mut Printer<impl Write>,
) -> Result<Timeline, Box<dyn Error>> {
    let recent = match stored {
        Stored::Directories(dirs) => hold_tail_of_files(arguments, dirs, times, count, printer)?,
        Stored::Topics(_) | Stored::Receivers(_) => {
            hold_tail_of_servers(arguments, stored, times, now_ms, count, printer)?
        }
    };
    if let Some(timeline) = recent {
        return Ok(timeline);
    }

    printer.hold_last(count);
    print_stored(arguments, stored, times, printer)
}

/// Has `printer` hold the last `count` records. Returns `None` if the newest ones lack some.
fn hold_tail_of_files(
    arguments: &Arguments,
    dirs: &[PathBuf],
    times: &RangeInclusive<i64>,
    count: usize,
    printer: &mut Printer<impl Write>,
) -> Result<Option<Timeline>, Box<dyn Error>> {
    let topic = arguments.topic.as_deref();
    for more in RECENT_RECORDS {
        let files = snapshot::take(dirs, topic)?;
        let until_ms = latest_plausible_ms(&files).min(*times.end());
        let start = tail::start_ms(&files, more.saturating_add(count as u64), until_ms)?;
        // A follower notices a gap only if it has read the client's record before that.
        let minute_ago = until_ms.saturating_sub(MINUTE_MS);
        let start = start.map(|it| if arguments.follow { it.min(minute_ago) } else { it });
        let Some(start) = start.filter(|start| start > times.start()) else { break };

        let mut timeline = Timeline::of_tail(dirs, topic, start, selector(arguments)?)?;
        timeline.restrict_to(times.clone());
        printer.hold_last(count);
        print_all(&mut timeline, times, printer)?;

        // A record from the future belongs before those that its process logged next, and they may
        // be older than `start`. Records that were skipped may also follow an older one.
        let latest_ms = latest_plausible_ms(&snapshot::take(dirs, topic)?);
        let follows_skipped = printer.first_held_ms().is_none_or(|first| first >= start);
        if printer.held_until(latest_ms) == count && follows_skipped {
            return Ok(Some(timeline));
        }
    }
    Ok(None)
}

/// Returns the time after which a record in `files` is from the future, in Unix milliseconds.
fn latest_plausible_ms(files: &[ListedFile]) -> i64 {
    let latest = files.iter().filter(|file| file.bytes > 0).filter_map(|file| file.modified).max();
    latest.map_or(0, unix_ms).saturating_add(AHEAD_MS_MAX)
}

/// Like [`hold_tail_of_files`]. A server finds records by time, and does not tell its last write.
fn hold_tail_of_servers(
    arguments: &Arguments,
    stored: &Stored<'_>,
    times: &RangeInclusive<i64>,
    now_ms: i64,
    count: usize,
    printer: &mut Printer<impl Write>,
) -> Result<Option<Timeline>, Box<dyn Error>> {
    let starts = RECENT_MS.map(|span| now_ms.min(*times.end()).saturating_sub(span));
    for start in starts.into_iter().filter(|start| start > times.start()) {
        printer.hold_last(count);
        let mut timeline = print_stored(arguments, stored, &(start..=*times.end()), printer)?;

        if printer.held_until(now_ms.saturating_add(AHEAD_MS_MAX)) == count {
            // Older records may still arrive.
            timeline.restrict_to(times.clone());
            return Ok(Some(timeline));
        }
    }
    Ok(None)
}

/// Prints the stored records within `times`, and returns a timeline that continues after them.
fn print_stored(
    arguments: &Arguments,
    stored: &Stored<'_>,
    times: &RangeInclusive<i64>,
    printer: &mut Printer<impl Write>,
) -> Result<Timeline, Box<dyn Error>> {
    let mut timeline = open_timeline(arguments, stored, times, selector(arguments)?)?;
    print_all(&mut timeline, times, printer)?;
    Ok(timeline)
}

fn selector(arguments: &Arguments) -> Result<Option<Box<dyn Selector>>, String> {
    Ok(arguments.filter.matcher()?.map(|it| Box::new(it) as Box<dyn Selector>))
}

fn print_all(
    timeline: &mut Timeline,
    times: &RangeInclusive<i64>,
    printer: &mut Printer<impl Write>,
) -> Result<(), Box<dyn Error>> {
    let mut progress = Progress::start(is_stdout_a_file());
    while print_next(timeline, times, printer)? {
        progress.show(|| timeline.progress());
    }
    Ok(())
}

fn open_timeline(
    arguments: &Arguments,
    stored: &Stored<'_>,
    times: &RangeInclusive<i64>,
    selector: Option<Box<dyn Selector>>,
) -> Result<Timeline, Box<dyn Error>> {
    let wanted = if arguments.stop_early { times.clone() } else { *times.start()..=i64::MAX };

    let mut timeline = match stored {
        Stored::Directories(dirs) => {
            Timeline::of(dirs, arguments.topic.as_deref(), *times.start(), selector)?
        }
        Stored::Receivers(urls) => {
            Timeline::new(Box::new(open_receivers(arguments, urls, wanted)?), selector)
        }
        Stored::Topics(topics) => {
            let mut consumer = Consumer::open(topics, wanted)?;
            if arguments.follow {
                consumer.wait_out_outages();
            }
            Timeline::new(Box::new(consumer), selector)
        }
    };
    timeline.restrict_to(times.clone());
    Ok(timeline)
}

fn open_receivers(
    arguments: &Arguments,
    urls: &[Settings],
    times: RangeInclusive<i64>,
) -> Result<Receivers, Box<dyn Error>> {
    let topics = match &arguments.topic {
        Some(topic) => BTreeSet::from([topic.clone()]),
        None => urls.iter().map(|settings| settings.topic.clone()).collect(),
    };
    let mut receivers = Receivers::open(urls, topics.clone(), times)?;

    if !arguments.follow
        && let Some(stored) = receivers.stored_topics()
        && let Some(topic) = topics.difference(&stored).next()
    {
        return Err(format!("no receiver has the topic {topic}; check its name").into());
    }
    Ok(receivers)
}

/// Advances `timeline` by one step. Returns false if no records remain.
fn print_next(
    timeline: &mut Timeline,
    times: &RangeInclusive<i64>,
    printer: &mut Printer<impl Write>,
) -> Result<bool, Box<dyn Error>> {
    timeline.read(|record, origin| {
        if times.contains(&record.view.timestamp_ms) {
            printer.print(record, origin)?;
        }
        Ok(())
    })
}

/// Prints the records grouped by process, each group in the order in which it was logged. Returns
/// the number of corrupt byte ranges found in the segment files.
fn print_by_process(
    arguments: &Arguments,
    stored: &Stored<'_>,
    now_ms: i64,
    printer: &mut Printer<impl Write>,
) -> Result<u64, Box<dyn Error>> {
    let files = snapshot::take(stored.dirs(), arguments.topic.as_deref())?;
    let (catalogue, mut has_skipped) = Catalogue::of_snapshot(&files)?;

    let times = arguments.filter.times(now_ms);
    let mut matcher = arguments.filter.matcher()?;
    if let Some(count) = arguments.lines {
        printer.hold_last(count);
    }

    let mut records_read = 0;
    let print = |record: &CataloguedRecord<'_>, origin: Option<Origin<'_>>| {
        records_read += 1;
        if times.contains(&record.view.timestamp_ms)
            && matcher.as_mut().is_none_or(|matcher| matcher.matches(&record.view, origin))
        {
            printer.print(record, origin)?;
        }
        Ok::<_, Box<dyn Error>>(())
    };

    has_skipped |= records::for_each_stored(&catalogue, |index| files[index].open(), print)?;
    printer.flush()?;

    if has_skipped {
        report_skipped();
    }
    if !printer.has_records() {
        explain_empty(arguments, stored, &times, records_read);
    }
    arguments.gap_report(stored)?.read_and_check(&times, u64::MAX)?;
    Ok(catalogue.damaged)
}
