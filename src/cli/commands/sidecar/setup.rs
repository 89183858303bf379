//! Builds the sidecar's setup from its arguments and configuration file: one pipeline per
//! destination, with its sources.
//!
//! Errors name the setting and how to fix it. `validation` checks the sources and opens the files.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};

use logdrive::Config;
use logdrive::config::ConfigError;
use logdrive::internals::cli::config;
use logdrive::internals::cli::config::{ConfigExt, LocalTarget, log_globs};
use logdrive::internals::cli::sys::file::effective_user;
use serde::Deserialize;

use crate::commands::sidecar::arguments::Arguments;
use crate::shared::client_kind::ClientKind;
use crate::shared::target::{Defaults, Target, warn_once};
use crate::shared::{target, toml_file};
use crate::sidecar::files::config::Tail;
use crate::sidecar::journal::Journal;
use crate::sidecar::kubernetes::Kubernetes;
use crate::sidecar::listen::{Listen, Protocol};

/// The sidecar's default options.
///
/// The spool is on disk and synced, because log files survive a reboot: a checkpoint that outlived
/// the spooled records would make the sidecar skip their lines. The rings are small because the
/// sidecar's sources do not write to them.
const SIDECAR: Defaults = Defaults {
    name: "sidecar",
    options: "level=trace&spool.full=block&spool.sync=batch&ring.bytes_max=1MiB",
    spool_dir: || Some(state_directory()),
};

/// The destinations by name. The default destination has the empty name.
pub(crate) type Setup = BTreeMap<String, Destination>;

/// One pipeline's client settings and sources.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Destination {
    /// The client's settings. If a configuration reload changes them, the pipeline is restarted.
    pub client: ClientSetup,
    /// Files to follow.
    pub files: Vec<Tail>,
    /// The source of pod metadata for those files, if it is enabled.
    pub kubernetes: Option<Kubernetes>,
    /// The journal source, if it is enabled.
    pub journal: Option<Journal>,
    /// Sockets to listen on.
    pub listeners: Vec<Listen>,
}

/// The settings from which a pipeline's client is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientSetup {
    to: String,
    spool: Option<PathBuf>,
    set: Vec<String>,
    scope: Scope,
    /// Whether records may come from other hosts, so that ours is not their origin.
    has_listeners: bool,
}

/// What a setup is validated against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Nothing but the configuration. Such a setup cannot be run.
    ConfigOnly,
    /// Also the secrets, files and directories of this host.
    Host,
}

/// The configuration file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    to: Option<String>,
    spool: Option<PathBuf>,
    #[serde(default)]
    set: Vec<String>,
    #[serde(default)]
    destination: BTreeMap<String, FileDestination>,
    #[serde(default)]
    tail: Vec<Tail>,
    kubernetes: Option<Kubernetes>,
    journal: Option<Journal>,
    #[serde(default)]
    http: Vec<Listen>,
    #[serde(default)]
    otlp: Vec<Listen>,
    #[serde(default)]
    syslog: Vec<Listen>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct FileDestination {
    /// The URL, as at the top level. Its `name` is ignored.
    to: String,
    /// Options for this destination, which override those of the top-level `set`.
    #[serde(default)]
    set: Vec<String>,
}

/// Reads the configuration file that the arguments name, if any.
pub(super) fn read_file(arguments: &Arguments) -> Result<File, ConfigError> {
    match &arguments.config {
        Some(path) => toml_file::deserialize(path, fix),
        None => Ok(File::default()),
    }
}

/// Builds the setup from the arguments and their configuration file.
pub(super) fn build(
    arguments: &Arguments,
    mut file: File,
    scope: Scope,
) -> Result<Setup, Box<dyn Error>> {
    file.tail.extend(arguments.files.section());
    file.kubernetes = arguments.kubernetes.apply(file.kubernetes);
    if file.kubernetes.is_some() && file.tail.is_empty() {
        return Err(
            "pod metadata is added only to files: pass --tail '/var/log/pods/*/*/*.log'".into()
        );
    }

    if arguments.journal {
        file.journal.get_or_insert_default();
    }
    file.http.extend(arguments.http.iter().map(|at| Listen::at(at)));
    file.otlp.extend(arguments.otlp.iter().map(|at| Listen::at(at)));
    file.syslog.extend(arguments.syslog.iter().map(|at| Listen::at(at)));
    file.set.extend(arguments.set.iter().cloned());
    file.to = arguments.to.clone().or(file.to);
    file.spool = arguments.spool.clone().or(file.spool);

    let spool = file.spool.as_deref().and_then(Path::to_str).unwrap_or_default();
    if let Some(warning) = config::unexpanded_path("spool", spool) {
        warn_once(&warning);
    }

    let setup = setup(file, scope)?;
    let is_idle = |one: &Destination| {
        one.files.is_empty() && one.listeners.is_empty() && one.journal.is_none()
    };
    // Beside a program that links the library, delivering its orphans can be the only job.
    let may_be_idle = arguments.drain_on_exit && arguments.config.is_none() && !setup.is_empty();
    if setup.values().all(is_idle) && !may_be_idle {
        let text = "no sources: pass --tail, --journal, --syslog, --otlp, --http or --config";
        return Err(text.into());
    }
    Ok(setup)
}

/// Returns a hint to append to the message of `error`, which came from parsing the TOML `text`. The
/// hint is empty unless the error is a common mistake.
fn fix(error: &toml::de::Error, text: &str) -> String {
    let message = error.message();
    let rest = error.span().and_then(|span| text.get(span.start..)).unwrap_or_default();
    match rest.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((table, _)) if message.contains("map, expected a sequence") => {
            format!("; write [[{table}]]")
        }
        // The list of valid keys has that word too.
        _ if message.contains("escape") && !message.contains("unknown field") => {
            "; use single quotes for a string with backslashes, such as a regex".to_owned()
        }
        _ => nearest_field(message),
    }
}

/// Suggests the closest valid name for serde's "unknown field" error, which is usually a typo.
fn nearest_field(message: &str) -> String {
    let Some((_, unknown)) = message.split_once("unknown field `") else { return String::new() };
    let mut quoted = unknown.split('`').step_by(2);
    let name = quoted.next().unwrap_or_default();
    config::did_you_mean(name, unknown.split('`').skip(2).step_by(2))
}

fn setup(file: File, scope: Scope) -> Result<Setup, Box<dyn Error>> {
    let spool = file.spool;
    let set = file.set;
    let mut setup = Setup::new();
    let mut add = |name: String, to: String, set: Vec<String>| {
        let client = ClientSetup { to, spool: spool.clone(), set, scope, has_listeners: false };
        client.config().map_err(|error| of_destination(&name, error))?;
        let destination = Destination {
            client,
            files: Vec::new(),
            kubernetes: None,
            journal: None,
            listeners: Vec::new(),
        };
        setup.insert(name, destination);
        Ok::<(), Box<dyn Error>>(())
    };

    if let Some(to) = file.to {
        add(String::new(), to, set.clone())?;
    }
    for (name, FileDestination { to, set: own }) in file.destination {
        let called = format!("name={}-{name}", SIDECAR.name);
        // Ignore a name in the URL: it selects the spool and checkpoints, so it would abandon the
        // existing ones.
        if to.split(['?', '&']).skip(1).any(|option| option.starts_with("name=")) {
            warn_once(&format!(
                "destination `{name}`: ignoring `name=` in the URL; use set = [\"name=...\"] \
                 to replace the default {called}"
            ));
        }
        add(name, to, [vec![called], set.clone(), own].concat())?;
    }

    for mut tail in file.tail {
        for text in tail.warnings() {
            warn_once(&text);
        }
        let destination = find(&mut setup, &tail.destination)?;
        let local = destination.client.config()?.settings()?.local;
        if let Some(LocalTarget::File(path)) = &local.place {
            tail.exclude_output(&log_globs(path, &local.rotation()));
        }
        destination.files.push(tail);
        destination.kubernetes.clone_from(&file.kubernetes);
    }

    if let Some(journal) = file.journal {
        let destination = find(&mut setup, &journal.destination)?;
        destination.journal = Some(journal);
    }

    for (protocol, section) in
        [(Protocol::Http, file.http), (Protocol::Otlp, file.otlp), (Protocol::Syslog, file.syslog)]
    {
        for mut listen in section {
            listen.protocol = protocol;
            let destination = find(&mut setup, &listen.destination)?;
            destination.client.has_listeners = true;

            // A second listener on the address could never bind, which would fail `/ready`.
            match destination.listeners.iter().find(|one| one.listen == listen.listen) {
                Some(first) => warn_once(&format!(
                    "ignoring {}: {} has the same address",
                    listen.name(),
                    first.name()
                )),
                None => destination.listeners.push(listen),
            }
        }
    }

    separate_checkpoints(&mut setup)?;
    Ok(setup)
}

/// Ensures that no two destinations that follow files share their checkpoints, which are stored by
/// spool directory and client name. If two would, the later one gets its destination name appended
/// to its client name. All other client names stay unchanged, so that existing spools and
/// checkpoints are still found.
fn separate_checkpoints(setup: &mut Setup) -> Result<(), Box<dyn Error>> {
    let mut taken = Vec::new();
    for (label, destination) in setup.iter_mut().filter(|(_, it)| !it.files.is_empty()) {
        let settings = destination.client.config()?.settings()?;
        let dir = settings.spool.dir;
        let mut name = settings.client.name;
        while taken.contains(&(dir.clone(), name.clone())) {
            name = format!("{name}-{label}");
            destination.client.set.push(format!("name={name}"));
        }

        destination.client.config().map_err(|error| format!("destination `{label}`: {error}"))?;
        taken.push((dir, name));
    }
    Ok(())
}

/// Adds the name of a destination to its `error`, unless it is the default one.
pub(super) fn of_destination(name: &str, error: Box<dyn Error>) -> Box<dyn Error> {
    match name {
        "" => error,
        name => format!("destination `{name}`: {error}").into(),
    }
}

fn find<'a>(setup: &'a mut Setup, name: &str) -> Result<&'a mut Destination, Box<dyn Error>> {
    let hint = config::did_you_mean(name, setup.keys().map(String::as_str));
    setup.get_mut(name).ok_or_else(|| match name {
        "" => "no destination: pass --to URL, or set `to` in the configuration file".into(),
        name => format!("[destination.{name}] is not defined{hint}").into(),
    })
}

impl ClientSetup {
    /// The scheme as it was written, such as `https` or `kafka+tls`.
    pub(crate) fn scheme(&self) -> &str {
        self.to.split("://").next().unwrap_or_default()
    }

    /// Builds the client's configuration. An error names the invalid option or part of the URL.
    pub(crate) fn config(&self) -> Result<Config, Box<dyn Error>> {
        let mut target = Target::new(self.to.clone(), self.set.clone());
        target.skips_secrets = self.scope == Scope::ConfigOnly;

        let mut config = target.config(&SIDECAR, self.spool.as_deref())?;
        if !self.has_listeners {
            ClientKind::LocalInput.apply_to(&mut config);
        }
        Ok(config)
    }
}

/// Returns the default directory for this user's spools and checkpoints.
fn state_directory() -> PathBuf {
    let variable = |name: &str| target::variable(name).map(PathBuf::from);
    let of_user = || {
        let home = || variable("HOME").map(|home| home.join(".local/state"));
        Some(variable("XDG_STATE_HOME").or_else(home)?.join("logdrive"))
    };

    let is_root = effective_user() == 0;
    let of_system = PathBuf::from("/var/lib/logdrive");
    match logdrive::internals::cli::slots::state_directory() {
        Some(dir) => dir,
        None if is_root => of_system,
        None => of_user().unwrap_or(of_system),
    }
}
