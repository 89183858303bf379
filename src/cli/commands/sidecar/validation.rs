//! The validation that `--check`, the start and a reload share.
//!
//! It opens everything that needs no lock or port, with the code that a pipeline uses. It leaves no
//! file behind, because `--check` may run as another user than the sidecar.

use std::error::Error;
use std::path::Path;
use std::{fs, io, process};

use logdrive::config::Discovery;
use logdrive::internals::cli::config::{ConfigExt, Settings};
use logdrive::internals::cli::connection::CredentialReloader;
use logdrive::internals::cli::connection::discovery::{FileSource, HostSource};
use logdrive::internals::cli::slots::{SlotDirs, SlotError};
use logdrive::internals::cli::sys::file::effective_user;
use logdrive::{Client, Config};

use super::arguments::Arguments;
use super::setup::{self, Destination, File, Scope, Setup};
use crate::shared::target::warn_once;
use crate::sidecar::admission::RecordLimits;

/// Reads and validates the setup that the arguments describe.
pub(super) fn load(arguments: &Arguments) -> Result<Setup, Box<dyn Error>> {
    let file = setup::read_file(arguments)?;
    if arguments.config_only {
        return validate(arguments, file, Scope::ConfigOnly);
    }

    validate(arguments, file.clone(), Scope::Host).or_else(|error| {
        validate(arguments, file, Scope::ConfigOnly)?;
        let hint = "To validate without secrets or a spool, use --check --config-only.";
        Err(format!("{error}\n{hint}").into())
    })
}

/// Like [`load`], for a running sidecar.
pub(super) fn reload(arguments: &Arguments) -> Result<Setup, Box<dyn Error>> {
    validate(arguments, setup::read_file(arguments)?, Scope::Host)
}

fn validate(arguments: &Arguments, file: File, scope: Scope) -> Result<Setup, Box<dyn Error>> {
    let setup = setup::build(arguments, file, scope)?;
    for (name, destination) in &setup {
        check(destination, scope).map_err(|error| setup::of_destination(name, error))?;
    }
    Ok(setup)
}

fn check(destination: &Destination, scope: Scope) -> Result<(), Box<dyn Error>> {
    let settings = destination.client.config()?.settings()?;
    check_sources(destination, &settings)?;
    if scope == Scope::ConfigOnly {
        return Ok(());
    }

    if let Some(kubernetes) = &destination.kubernetes {
        kubernetes.check_credentials().map_err(|error| format!("kubernetes: {error}"))?;
    }
    for listen in &destination.listeners {
        listen.check_credentials().map_err(|error| format!("{}: {error}", listen.name()))?;
    }
    CredentialReloader::check(&settings)?;
    if let Some(place) = &settings.local.place {
        place.check()?;
    }
    check_discovery_file(&settings);
    Ok(check_directories(&settings)?)
}

/// Registers the sources with a client in memory, which has the real one's limit on topics.
fn check_sources(destination: &Destination, settings: &Settings) -> Result<(), Box<dyn Error>> {
    let mut config = Config::from_url("memory://")?;
    config.set("topic", &settings.topic)?;
    let client = Client::start(&config)?;
    let limits = RecordLimits::of(settings);

    for tail in &destination.files {
        tail.rules(Some(&client))?;
    }
    if let Some(kubernetes) = &destination.kubernetes {
        kubernetes.check().map_err(|error| format!("kubernetes: {error}"))?;
    }
    if let Some(journal) = &destination.journal {
        journal.policy(&client, limits)?;
    }
    for listen in &destination.listeners {
        listen.check(&client, limits).map_err(|error| format!("{}: {error}", listen.name()))?;
    }
    Ok(())
}

/// Only warns, because the URL's hosts stand in for a file that is not readable yet.
fn check_discovery_file(settings: &Settings) {
    let transport = &settings.transport;
    if transport.discovery == Discovery::File
        && let Some(path) = &transport.discovery_file
        && let Err(error) = FileSource::new(path.clone(), settings.target.port()).hosts()
    {
        warn_once(&format!("{error}; the URL's hosts are used until it is fixed"));
    }
}

fn check_directories(settings: &Settings) -> Result<(), SlotError> {
    let unusable = |option, path: &Path, source| SlotError::Unusable {
        option,
        path: path.to_owned(),
        source,
        user: effective_user(),
    };
    let SlotDirs { ring, spool, name, .. } = &SlotDirs::of(settings);
    probe_directory(&spool.join(name)).map_err(|error| unusable("spool.dir", spool, error))?;

    // Without a file, the rings use private memory.
    if settings.ring.dir.is_some()
        && let Err(error) = probe_directory(&ring.join(name))
        && error.kind() != io::ErrorKind::ReadOnlyFilesystem
    {
        return Err(unusable("ring.dir", ring, error));
    }
    Ok(())
}

/// Checks that directories can be created in `path`, which need not exist. It creates and removes
/// one in the nearest ancestor that exists, because permissions do not reveal every obstacle.
fn probe_directory(path: &Path) -> io::Result<()> {
    let is_missing =
        |dir: &Path| dir.symlink_metadata().is_err_and(|it| it.kind() == io::ErrorKind::NotFound);
    for dir in path.ancestors() {
        let trial = dir.join(format!(".logdrive-check-{}", process::id()));
        let Err(error) = fs::create_dir(&trial) else { return fs::remove_dir(&trial) };
        match error.kind() {
            io::ErrorKind::NotFound if is_missing(dir) => {}
            // The start may free space by removing what earlier runs have left.
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => break,
            // In another container, a sidecar with the same process ID is probing too.
            io::ErrorKind::AlreadyExists => break,
            _ => return Err(error),
        }
    }
    Ok(())
}
