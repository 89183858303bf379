//! `logdrive receive`: runs a receiver until it is stopped by a signal.

use std::error::Error;
use std::ffi::OsStr;
use std::io;
use std::io::Write;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use clap::ValueEnum;
use logdrive::Config;
use logdrive::config::{ConfigError, URL};
use logdrive::internals::cli::config;
use logdrive::internals::cli::relay::Status;
use logdrive::internals::cli::sys::descriptor;
use logdrive::receiver::{
    Acknowledge, Forward, Forwarded, Observer, Options, Receiver, Stats, Stopper, Sync, TlsFiles,
    Validation,
};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::shared::registration::Registry;
use crate::shared::retention::RetentionLog;
use crate::shared::{Outcome, metrics, prometheus, retention};
use crate::{service, stdio};

/// How long shutdown may take to answer pending requests.
const STOP_DEADLINE: Duration = Duration::from_secs(5);
/// The maximum number of warnings queued while standard error is blocked.
const REPORTS_MAX: usize = 64;
/// How often the log checks for deletions by retention.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// The descriptors that are set aside for retention, consumers, metrics and a relay's sender.
const OTHER_FILES_MAX: usize = 128;

/// Store or relay records from logdrive clients and Kafka producers.
///
/// Prints "listening on ADDRESS" when ready. Logs each kind of problem to standard error
/// immediately, then at most once a minute with a count.
///
/// SIGHUP reloads certificates and users. SIGTERM and SIGINT answer pending requests, sync the
/// files, print a summary and exit. Acknowledged records also survive SIGKILL and power loss.
///
/// See docs/receivers.md.
#[derive(clap::Args)]
#[command(args_override_self = true)]
#[command(after_help = "Examples:
  logdrive receive --listen 0.0.0.0:9092 --dir logs --keep 30d
  logdrive receive --listen 0.0.0.0:9092 --dir spool --forward kafka://broker")]
pub(crate) struct Arguments {
    /// Read options from a TOML file whose keys are the flag names. Flags override the file.
    #[arg(long = "config", value_name = "FILE")]
    _config: Option<PathBuf>,
    /// Listen address, such as 0.0.0.0:9092. Port 0 picks a free port.
    #[arg(long, value_name = "ADDRESS", value_parser = parse_listen)]
    listen: SocketAddr,
    /// HOST:PORT advertised to clients [default: the address they connected to].
    #[arg(long, value_name = "ADDRESS", value_parser = parse_advertise)]
    advertise: Option<(String, u16)>,
    /// List this receiver in ZooKeeper for clients with discovery=zookeeper, as --advertise or else
    /// --listen. The node stays when the receiver stops. PATH is the clients' discovery.path
    /// [default: /logdrive/receivers].
    #[arg(long, value_name = "HOST:PORT,...[/PATH]", value_parser = Registry::parse)]
    register: Option<Registry>,
    /// Data directory, created if missing. Each receiver needs its own.
    #[arg(long)]
    dir: PathBuf,
    /// When to fsync. With "batch" or an interval such as 100ms, acknowledgements wait for the
    /// fsync. With "none", acknowledged records survive a receiver crash, but not power loss.
    #[arg(long, value_name = "none|batch|DURATION", default_value = "batch",
          value_parser = parse_sync)]
    sync: Sync,
    /// Maximum size of a segment file.
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = parse_size)]
    segment_bytes: u64,
    /// Start a new segment after this time, such as 24h. A bare number means seconds.
    #[arg(long, value_name = "DURATION", default_value = "168h", value_parser = parse_age)]
    segment_age: Duration,
    /// Retention by age: delete segments older than this, such as 30d, 12h or 90m (minutes). A bare
    /// number means seconds, and 0 deletes everything [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = parse_keep)]
    keep: Option<Duration>,
    /// Retention by size: delete the oldest segments when the total exceeds SIZE, such as 200GiB.
    /// Segments are limited to an eighth of --keep-bytes and of --keep. Watermarks take about 0.7
    /// MB a day for each client in addition, up to 1 GiB or a 64th of SIZE [default: no limit].
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    keep_bytes: Option<u64>,
    /// Compress closed segments in the background. Versions before 0.2.0 cannot read them.
    #[arg(long, conflicts_with = "forward")]
    compress: bool,
    /// Minimum free disk space. Below it, producers get a retriable error.
    #[arg(long, value_name = "SIZE", default_value_t = 0, value_parser = parse_size)]
    reserve: u64,
    /// Relay records to this URL, such as kafka://broker:9092, instead of storing them. --dir then
    /// holds the relay's spool. Client options go in the URL.
    #[arg(long, value_name = "URL",
          conflicts_with_all = ["sync", "segment_bytes", "segment_age", "keep", "keep_bytes"])]
    forward: Option<String>,
    /// When a relay acknowledges: after the next hop does ("delivered"), or once it has synced the
    /// batch to its own spool ("stored").
    #[arg(long, value_name = "delivered|stored", value_enum, default_value_t = ForwardAck::Delivered,
          requires = "forward")]
    forward_ack: ForwardAck,
    /// Validate only each batch's header and checksum, or every record.
    #[arg(long, value_name = "MODE", value_enum, default_value_t = Validate::Records)]
    validate: Validate,
    /// Enable TLS with this PEM certificate chain. TLS and user files are reloaded when they
    /// change.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// PEM file with the certificate's private key.
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// Require client certificates (mTLS) signed by a CA in this PEM file.
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_client_ca: Option<PathBuf>,
    /// Require SASL PLAIN authentication against this file of NAME:PASSWORD lines (mode 0600 or
    /// 0640). Without TLS, passwords are sent unencrypted.
    #[arg(long, value_name = "FILE")]
    sasl_users: Option<PathBuf>,
    /// Let these users of --sasl-users read, with `cat`, `verify` or a Kafka consumer.
    #[arg(long, value_name = "USER,...", value_delimiter = ',', action = clap::ArgAction::Set,
          requires = "sasl_users", conflicts_with = "forward")]
    readers: Vec<String>,
    /// Let the users in this file of NAME:PASSWORD lines read. It does not change who may write.
    #[arg(long, value_name = "FILE", conflicts_with = "forward")]
    sasl_readers: Option<PathBuf>,
    /// Let Kafka consumers read, without consumer groups. Every client that can write can then
    /// read.
    #[arg(long, conflicts_with = "forward")]
    consumers: bool,
    /// Serve Prometheus metrics at /metrics on this address, such as 127.0.0.1:9598. /ready there
    /// fails while the receiver cannot store.
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<SocketAddr>,
    /// Maximum number of connections. At the limit, an idle one is closed [default: 65536, or what
    /// the limit on open files allows].
    #[arg(long, value_name = "N")]
    connections_max: Option<usize>,
    /// Maximum number of connections per IP address. All clients behind a load balancer have one
    /// address [default: no limit].
    #[arg(long, value_name = "N")]
    connections_per_address_max: Option<usize>,
    /// Maximum number of topics. At the limit, a new topic replaces one that has no records left;
    /// if there is none, its producers get a retriable error.
    #[arg(long, value_name = "N", default_value_t = 1024)]
    topics_max: usize,
}

#[derive(Clone, Copy, ValueEnum)]
enum ForwardAck {
    Delivered,
    Stored,
}

#[derive(Clone, Copy, ValueEnum)]
enum Validate {
    Header,
    Records,
}

pub(crate) fn run(arguments: Arguments) -> Result<Outcome, Box<dyn Error>> {
    // The checks would be half of a small batch's system calls.
    descriptor::assume_no_application();

    if let Some(registry) = &arguments.register {
        registry.check(arguments.listen, arguments.advertise.as_ref())?;
    }

    let forward = arguments.forward.map(|url| forward(&url, &arguments.dir)).transpose()?;
    let (reports, warnings) = mpsc::sync_channel(REPORTS_MAX);
    let acknowledge = match arguments.forward_ack {
        ForwardAck::Delivered => Acknowledge::Delivered,
        ForwardAck::Stored => Acknowledge::Stored,
    };
    let identity = arguments.tls_certificate.zip(arguments.tls_key);
    let authorities = arguments.tls_client_ca;
    let defaults = Options::new(arguments.listen, &arguments.dir);
    let connections_max = raise_file_limit(&defaults);

    let options = Options {
        forward: forward.map(|config| Forward { config, acknowledge }),
        tls: identity.map(|identity| TlsFiles { authorities, identity: Some(identity) }),
        sasl_users: arguments.sasl_users,
        consumers: arguments.consumers,
        keep: arguments.keep,
        keep_bytes: arguments.keep_bytes,
        reserve_bytes: arguments.reserve,
        connections_max: arguments.connections_max.unwrap_or(connections_max),
        connections_per_address_max: arguments
            .connections_per_address_max
            .unwrap_or(defaults.connections_per_address_max),
        topics_max: arguments.topics_max,
        advertise: arguments.advertise.clone(),
        sync: arguments.sync,
        segment_bytes: arguments.segment_bytes,
        segment_age: arguments.segment_age,
        validate: match arguments.validate {
            Validate::Header => Validation::Header,
            Validate::Records => Validation::Records,
        },
        reports: Some(reports.clone()),
        compress: arguments.compress,
        readers: arguments.readers,
        sasl_readers: arguments.sasl_readers,
        ..defaults
    };

    // Register the handlers first, so that a signal during startup also stops the receiver cleanly.
    let signals = Signals::new([SIGTERM, SIGINT, SIGHUP])?;
    let retention = RetentionLog::start(&options);
    let receiver = Receiver::start(options)?;
    handle_signals(signals, receiver.stopper())?;

    if let Some(address) = arguments.metrics {
        let observer = receiver.observer();
        let dir = arguments.dir;
        let read = move || prometheus::of_receiver(&Status::of(&observer), &dir);
        metrics::serve_beside(address, read)?;
    }

    let observer = receiver.observer();
    let print = move || log(&warnings, &observer, retention);
    let printer = std::thread::Builder::new().name("reports".to_owned()).spawn(print)?;
    announce(receiver.local_addr())?;
    if let Some(registry) = arguments.register {
        registry.start(receiver.local_addr(), arguments.advertise.as_ref())?;
    }
    service::notify_ready();
    let stats = receiver.wait()?;

    // An empty message ends the printer thread. Dropping the sender would not, because observers
    // hold clones of it.
    if reports.send(String::new()).is_ok() {
        let _printed = printer.join();
    }
    stdio::remark(format_args!("{}", summary(&stats)));
    Ok(Outcome::Good)
}

/// Raises the limit on open files as far as possible. Returns the default limit on connections,
/// lowered so that they leave enough descriptors for the segments.
fn raise_file_limit(defaults: &Options) -> usize {
    let files = rlimit::increase_nofile_limit(rlimit::INFINITY).unwrap_or(u64::MAX);
    let files = usize::try_from(files).unwrap_or(usize::MAX);
    let reserved = (defaults.open_files_max + OTHER_FILES_MAX).min(files / 2);
    defaults.connections_max.min(files - reserved)
}

/// Logs each message from `warnings`, and the bytes that retention has deleted. An empty message is
/// the signal to return.
fn log(warnings: &mpsc::Receiver<String>, observer: &Observer, mut retention: RetentionLog) {
    loop {
        let warning = warnings.recv_timeout(LOG_INTERVAL);
        retention.update(observer.stats().deleted_bytes);
        match warning {
            Ok(text) if !text.is_empty() => service::warn(&text),
            Err(RecvTimeoutError::Timeout) => {}
            Ok(_) | Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Builds the next hop's configuration. The URL overrides the environment, which overrides the
/// relay's defaults. Batches keep their own topics, so the URL needs none.
fn forward(url: &str, dir: &Path) -> Result<Config, ConfigError> {
    let mut config = Config::new();
    let defaults = [
        ("LOGDRIVE_NAME", OsStr::new("relay")),
        ("LOGDRIVE_SPOOL_DIR", dir.as_os_str()),
        // A text record does not show whether its `host` is from the `attributes` option.
        ("LOGDRIVE_ALIASES", OsStr::new("true")),
    ];
    config.load_environment(defaults)?;
    config.load_environment(std::env::vars_os())?;

    let (place, query) = url.split_once('?').unwrap_or((url, ""));
    let has_topic = place.split_once("://").is_some_and(|(scheme, rest)| {
        // After a scheme such as `otlp+https`, a path would change the endpoint.
        rest.contains('/') || scheme.starts_with("otlp+http")
    });
    let topic = if has_topic { "" } else { "/any" };
    config.set(URL, &format!("{place}{topic}?{query}"))?;

    crate::shared::target::prepare(&mut config)?;
    Ok(config)
}

fn handle_signals(mut signals: Signals, stopper: Stopper) -> io::Result<()> {
    let wait = move || {
        for signal in signals.forever() {
            match signal {
                SIGHUP => stopper.read_again(),
                _ => stopper.stop(STOP_DEADLINE),
            }
        }
    };
    std::thread::Builder::new().name("signals".to_owned()).spawn(wait).map(|_detached| ())
}

fn announce(address: SocketAddr) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "listening on {address}")?;
    out.flush()
}

fn summary(stats: &Stats) -> String {
    let Stats { connections, batches, records, bytes, duplicates, .. } = stats;
    let mut text = format!(
        "received {records} records in {batches} batches, {bytes} bytes, {duplicates} repeats, \
         over {connections} connections"
    );
    if let Some(Forwarded { delivered, dropped, stored, .. }) = &stats.forwarded {
        text.push_str(&format!("; forwarded {delivered}, waiting {stored}, given up {dropped}"));
    }

    for (reason, count) in &stats.refused {
        text.push_str(&format!("; refused {}: {count}", reason.name()));
    }
    if stats.credentials_failures > 0 {
        let failures = stats.credentials_failures;
        text.push_str(&format!("; failed credential reloads: {failures}"));
    }
    if stats.storage_errors > 0 {
        text.push_str(&format!("; storage errors: {}", stats.storage_errors));
    }
    if stats.panics > 0 {
        text.push_str(&format!("; panics caught, please report them: {}", stats.panics));
    }
    text
}

fn parse_listen(text: &str) -> Result<SocketAddr, String> {
    if !text.contains(':') {
        return Err("expected HOST:PORT".to_owned());
    }
    if let Some(port) = text.strip_prefix(':') {
        return Err(format!(
            "use 0.0.0.0:{port} for all interfaces, or 127.0.0.1:{port} for loopback only"
        ));
    }
    let mut addresses = text.to_socket_addrs().map_err(|error| error.to_string())?;
    addresses.next().ok_or_else(|| "the host name does not resolve".to_owned())
}

fn parse_advertise(text: &str) -> Result<(String, u16), String> {
    let parsed = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    match parsed {
        Some((host, port)) if !host.is_empty() => {
            // An IPv6 address has brackets on the command line, but not in the Kafka protocol.
            Ok((host.trim_matches(['[', ']']).to_owned(), port))
        }
        Some(_) | None => Err("expected HOST:PORT".to_owned()),
    }
}

fn parse_size(text: &str) -> Result<u64, String> {
    config::parse_bytes(text).ok_or_else(|| "expected a size such as 256MiB or 1GB".to_owned())
}

fn parse_sync(text: &str) -> Result<Sync, String> {
    match text {
        "none" => Ok(Sync::None),
        "batch" => Ok(Sync::Batch),
        _ => parse_time(text, Duration::from_millis)
            .map(Sync::Interval)
            .ok_or_else(|| "expected none, batch, or an interval from 1ms to 5s".to_owned()),
    }
}

fn parse_keep(text: &str) -> Result<Duration, String> {
    let age = parse_age(text)?;
    retention::warn_if_ambiguous(text, age);
    Ok(age)
}

fn parse_age(text: &str) -> Result<Duration, String> {
    let age = parse_time(text, Duration::from_secs);
    age.ok_or_else(|| "expected a duration such as 90m, 24h or 30d".to_owned())
}

/// Parses a duration with a unit, or a bare number of `units`.
fn parse_time(text: &str, units: fn(u64) -> Duration) -> Option<Duration> {
    text.parse().map(units).ok().or_else(|| config::parse_duration(text))
}

#[cfg(test)]
mod tests {
    use logdrive::internals::cli::config::ConfigExt;

    use super::*;

    #[test]
    fn a_relay_applies_the_aliases_unless_its_url_turns_them_off() {
        for (url, expected) in [("kafka://b", true), ("kafka://b?aliases=false", false)] {
            let settings = forward(url, Path::new("/relay")).unwrap().settings().unwrap();
            assert_eq!(settings.batch.aliases, expected, "{url}");
            assert!(settings.client.config_warnings.is_empty(), "{url}");
        }
    }

    #[test]
    fn arguments_are_parsed_or_rejected_with_advice() {
        assert_eq!(parse_size("256 MiB"), Ok(256 << 20));
        assert!(parse_size("256M").unwrap_err().contains("256MiB"));
        assert_eq!(parse_sync("none"), Ok(Sync::None));
        assert_eq!(parse_sync("batch"), Ok(Sync::Batch));
        assert_eq!(parse_sync("20"), Ok(Sync::Interval(Duration::from_millis(20))));
        assert_eq!(parse_sync("20ms"), parse_sync("20"));
        assert!(parse_sync("often").unwrap_err().contains("from 1ms"));
        assert_eq!(parse_age("24h"), parse_age("86400"));
        assert_eq!(parse_age("30d"), parse_age("720h"));
        assert!(parse_age("1 day").unwrap_err().contains("24h"));
        assert_eq!(parse_listen("127.0.0.1:7"), Ok("127.0.0.1:7".parse().unwrap()));
        assert!(parse_listen("127.0.0.1").unwrap_err().contains("HOST:PORT"));
        assert!(parse_listen(":9092").unwrap_err().contains("0.0.0.0:9092"));
        assert_eq!(parse_advertise("logs.example:9092"), Ok(("logs.example".to_owned(), 9092)));
        assert_eq!(parse_advertise("[::1]:9092"), Ok(("::1".to_owned(), 9092)));
        for bad in ["logs", ":9092", "logs:", "logs:65536"] {
            assert_eq!(parse_advertise(bad), Err("expected HOST:PORT".to_owned()));
        }
    }
}
