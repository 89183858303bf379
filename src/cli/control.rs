//! Sends requests to all processes of a name through their control files, and awaits their answers.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::cli::processes::{self, Process, Processes, State};
use crate::primitives::names;
use crate::slots::control::{self, CONTROL_FILE, Request};
use crate::sys::directory::Directory;
use crate::sys::{file, uptime};

/// How long to wait for processes to confirm a request. They read the control file once a second.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait for a process that has no background threads yet. It may start them in response
/// to the request, as a Java process does.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1200);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// All processes that share one `name` option, which commands reach through their control files.
pub(crate) struct Application {
    name: String,
    dirs: Vec<PathBuf>,
    processes: Processes,
}

/// How a process has responded to the requests in its control file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Confirmed,
    /// The process has not started its background threads yet, so it cannot respond.
    Idle,
    /// The process cannot apply the requests, for the given reason.
    Refused(String),
    Missing,
}

impl Application {
    pub(crate) fn new(name: &str, dirs: &[PathBuf]) -> Result<Self, String> {
        if !names::is_plain(name, 64) {
            return Err(format!("{name:?} is not a valid name; `logdrive top` lists the names"));
        }
        processes::check_dirs(dirs)?;
        // The user's own links are followed, unlike those in the directories that were searched.
        let dirs = Vec::from_iter(dirs.iter().map(|dir| dir.canonicalize().unwrap_or(dir.clone())));
        Ok(Self { name: name.to_owned(), processes: Processes::new(&dirs), dirs })
    }

    /// One entry for each running client, ordered by PID.
    pub(crate) fn running(&mut self) -> Vec<Process> {
        let mut all = self.processes.refresh();
        all.retain(|it| it.name == self.name && it.state == State::Running);
        all.sort_by_key(|process| process.pid);
        all
    }

    /// Returns the unexpired requests in the application's control files, without duplicates.
    pub(crate) fn requests(&mut self) -> Result<Vec<Request>, String> {
        let mut all = Vec::new();
        for root in self.ring_roots(false) {
            let dir = root.join(&self.name);
            let active = Directory::open(&dir).and_then(|it| active_requests(&dir, it.owner()?));
            let active = active.map_err(|error| failure("read", &dir, &error))?;
            all.extend(Vec::from_iter(active.into_iter().filter(|it| !all.contains(it))));
        }
        Ok(all)
    }

    /// Updates each of the application's control files: removes the requests whose key (the name of
    /// a setting or action) is in `keys`, then adds `requests`.
    pub(crate) fn replace(&mut self, keys: &[&str], requests: &[Request]) -> Result<(), String> {
        let mut roots = self.ring_roots(!requests.is_empty());
        if roots.is_empty() && !requests.is_empty() {
            let root = crate::slots::default_root();
            file::create_private_directory(&root).map_err(|it| failure("write", &root, &it))?;
            roots.insert(root);
        }
        // One user's broken directory must not keep the change from the others.
        let failures = Vec::from_iter(roots.iter().filter_map(|root| {
            let error = rewrite(root, &self.name, keys, requests).err()?;
            Some(failure("write", &root.join(&self.name), &error))
        }));
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
    }

    /// Waits until the running processes have confirmed a request or a timeout passes, and returns
    /// each process's response. `is_done` is called with the IDs of the requests that a process has
    /// applied, and returns whether they count as confirmation.
    pub(crate) fn await_answers(
        &mut self,
        is_done: impl Fn(&[&str]) -> bool,
    ) -> Vec<(Process, Answer)> {
        let start = uptime::now();
        loop {
            let answered = |process: Process| {
                let answer = answer(&process, &is_done);
                (process, answer)
            };
            let answers = Vec::from_iter(self.running().into_iter().map(answered));
            // Keep waiting after an error too: it may refer to the previous control file.
            let is_open = |(process, answer): &(Process, Answer)| {
                *answer != Answer::Confirmed && process.control.is_object()
                    || *answer == Answer::Idle && uptime::now() < start + IDLE_TIMEOUT
            };
            if !answers.iter().any(is_open) || uptime::now() >= start + ANSWER_TIMEOUT {
                return answers;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the ring directories that hold a running process or a control file of this
    /// application. If there are none and `includes_unused` is set, returns the `--dir`
    /// directories, where a process may start later.
    fn ring_roots(&mut self, includes_unused: bool) -> BTreeSet<PathBuf> {
        let mut roots = BTreeSet::from_iter(self.running().into_iter().filter_map(|it| it.root));
        let has_file =
            |root: &&PathBuf| root.join(&self.name).join(CONTROL_FILE).symlink_metadata().is_ok();
        roots.extend(self.processes.roots.values().filter(has_file).cloned());
        if roots.is_empty() && includes_unused {
            roots.extend(self.dirs.iter().cloned());
        }
        roots
    }
}

fn answer(process: &Process, is_done: impl Fn(&[&str]) -> bool) -> Answer {
    let control = &process.control;
    let applied = control["applied"].as_array().into_iter().flatten();
    match (control, control["error"].as_str()) {
        (Value::Null, _) if process.snapshot.is_null() => Answer::Idle,
        (Value::Null, _) => Answer::Refused("its version of logdrive is too old".to_owned()),
        (Value::Bool(false), _) => Answer::Refused("it has control=off".to_owned()),
        (_, Some(error)) => Answer::Refused(error.to_owned()),
        _ if is_done(&Vec::from_iter(applied.filter_map(Value::as_str))) => Answer::Confirmed,
        _ => Answer::Missing,
    }
}

fn active_requests(dir: &Path, owner: u32) -> io::Result<Vec<Request>> {
    let (mut requests, now) = (control::read(&dir.join(CONTROL_FILE), owner)?, uptime::now());
    requests.retain(|request| request.is_active(now));
    Ok(requests)
}

fn rewrite(root: &Path, name: &str, keys: &[&str], added: &[Request]) -> io::Result<()> {
    let directory = Directory::open(root)?.subdirectory(name)?;
    let (owner, user) = (directory.owner()?, file::effective_user());
    if user != 0 && ![user, 0].contains(&owner) {
        return Err(io::Error::other(format!("it belongs to user {owner}; run as that user")));
    }
    // Concurrent commands must not lose each other's requests.
    let deadline = uptime::now() + ANSWER_TIMEOUT;
    while !directory.try_lock() {
        if uptime::now() >= deadline {
            return Err(io::Error::other("another command is changing it; try again"));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    // A damaged file is replaced.
    let author = if user == 0 { owner } else { user };
    let mut requests = active_requests(&root.join(name), author).unwrap_or_default();
    requests.retain(|request| !keys.contains(&request.key.as_str()));
    requests.extend_from_slice(added);
    if requests.is_empty() {
        return directory.remove(CONTROL_FILE);
    }
    let text = control::encode(&requests, uptime::boot_id().as_deref());
    directory.replace(CONTROL_FILE, text.as_bytes())
}

fn failure(verb: &str, dir: &Path, error: &io::Error) -> String {
    format!("cannot {verb} the control file in {}: {error}", dir.display())
}
