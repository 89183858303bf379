//! The command line of `logdrive sidecar`.

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::sidecar::files::config::TailFlags;
use crate::sidecar::kubernetes::KubernetesFlags;

/// Collect logs from files, the journal, syslog, HTTP and OpenTelemetry.
///
/// Checkpoints are committed to the spool together with the records, so a restart resumes where the
/// last run stopped, even after a crash. During an outage the spool fills and inputs are paused.
/// The sidecar also delivers the orphaned spools of this user's logdrive processes that have the
/// same destination.
///
/// SIGHUP, or a change to the file, reloads the configuration. SIGTERM and SIGINT stop the sidecar;
/// it exits with 1 if undelivered records remain in the spool for the next run.
///
/// See docs/sidecar.md.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive sidecar --to kafka://broker:9092/logs --tail '/var/log/app/*.log'
  logdrive sidecar --to receivers://logs:9092/apps --otlp 127.0.0.1:4317
  logdrive sidecar --config /etc/logdrive/sidecar.toml --check")]
pub(crate) struct Arguments {
    /// Destination, as SCHEME://HOST:PORT,.../TOPIC?OPTION=VALUE. Schemes: kafka, receivers,
    /// elasticsearch, otlp, http and syslog; append +tls to encrypt.
    #[arg(long, value_name = "URL")]
    pub to: Option<String>,
    #[command(flatten)]
    pub files: TailFlags,
    #[command(flatten)]
    pub kubernetes: KubernetesFlags,
    /// Accept OpenTelemetry logs over gRPC and HTTP on IP:PORT. SDKs default to port 4317 for gRPC
    /// and 4318 for HTTP. May be repeated.
    #[arg(long, value_name = "ADDRESS")]
    pub otlp: Vec<String>,
    /// Accept text and JSON in HTTP POST requests on IP:PORT. May be repeated.
    #[arg(long, value_name = "ADDRESS")]
    pub http: Vec<String>,
    /// Accept syslog over TCP, UDP and RELP on IP:PORT, or datagrams on unix:PATH. May be repeated.
    #[arg(long, value_name = "ADDRESS")]
    pub syslog: Vec<String>,
    /// Read the systemd journal.
    #[arg(long)]
    pub journal: bool,
    /// TOML configuration file, which also offers TLS, authentication, filters and multiple
    /// destinations; see docs/sidecar-keys.md.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Validate the configuration and the files that it names, list the sources and exit. It binds
    /// no address and leaves no file, so it is safe beside a running sidecar.
    #[arg(long)]
    pub check: bool,
    /// With --check, skip the secrets, certificates, spool and output files, as in a CI job.
    #[arg(long, requires = "check")]
    pub config_only: bool,
    /// At shutdown, read every file to its end, including an unterminated last line, and deliver
    /// the orphaned spools, for up to close.deadline. Use this where there is no next run, as in a
    /// pod. With --to, the sidecar then needs no source. It exits with 1 if that time is not
    /// enough, a file is unreadable or was lost, or orphaned records remain, including those of
    /// another user.
    #[arg(long)]
    pub drain_on_exit: bool,
    /// Serve /metrics, /live, /ready and a status page on IP:PORT.
    #[arg(long, value_name = "ADDRESS")]
    pub metrics: Option<SocketAddr>,
    /// Directory for checkpoints and waiting records [default: $STATE_DIRECTORY, else
    /// /var/lib/logdrive for root and ~/.local/state/logdrive for other users].
    #[arg(long, value_name = "DIR")]
    pub spool: Option<PathBuf>,
    /// Set an option, as in the URL; see docs/configuration.md. May be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub set: Vec<String>,
}
