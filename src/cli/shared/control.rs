//! Sends requests to all processes of a name through their control files, and awaits their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use logdrive::internals::cli::record::{Threshold, names};
use logdrive::internals::cli::slots::control;
use logdrive::internals::cli::slots::control::{CONTROL_FILE, Request};
use logdrive::internals::cli::sys::{file, owner};
use logdrive::internals::cli::time::uptime;
use logdrive::internals::cli::util::sort;

use crate::shared::level_filters::FoundFilter;
use crate::shared::processes::{Process, Processes, State};
use crate::shared::published::{Control, ControlStatus};
use crate::shared::{finder, level_filters, processes};
use crate::sys::directory::Directory;

/// How long to wait for processes to confirm a request. They read the control file once a second.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long to wait for a process that has no background threads yet. It may start them in response
/// to the request, as a Java or Python process does.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1750);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// All processes that share one `name` option, which commands reach through their control files.
pub(crate) struct Application {
    name: String,
    dirs: Vec<PathBuf>,
    processes: Processes,
    /// The processes that the latest search for level filters has found.
    filters: Vec<FoundFilter>,
}

/// How a process has responded to the requests in its control file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Confirmed,
    /// The process has no background threads. Its next call reads the control file.
    Armed,
    /// The process has no background threads, and the command cannot make it start them. The text
    /// says why.
    Idle(&'static str),
    /// The process cannot apply the requests, for the given reason.
    Refused(String),
    Missing,
}

/// One client's response.
pub(crate) struct Response {
    pub pid: Option<u32>,
    pub answer: Answer,
    /// Empty unless the process follows its control file.
    pub control: ControlStatus,
    follows_control: bool,
}

impl Response {
    fn new(pid: Option<u32>, answer: Answer, control: Option<Control>) -> Self {
        match control {
            Some(Control::On(status)) => {
                Self { pid, answer, control: *status, follows_control: true }
            }
            Some(Control::Off(_)) | None => {
                Self { pid, answer, control: ControlStatus::default(), follows_control: false }
            }
        }
    }
}

/// What a command waits for.
pub(crate) struct Expectation<'a> {
    /// The lowest severity that the requests enable, or `None` if they need no process to start its
    /// threads.
    pub lowest: Option<Threshold>,
    /// Returns whether a process with this ring directory has confirmed, given the IDs of the
    /// requests that it has applied.
    pub is_confirmed: &'a dyn Fn(Option<&Path>, &[&str]) -> bool,
    /// Returns whether the confirmations need no more time to improve.
    pub is_final: &'a dyn Fn(&[Response]) -> bool,
}

impl Application {
    pub(crate) fn new(name: &str, dirs: &[PathBuf]) -> Result<Self, String> {
        if !names::is_plain(name, 64) {
            return Err(format!("{name:?} is not a valid name; `logdrive top` lists the names"));
        }
        processes::check_dirs(dirs)?;
        // The user's own links are followed, unlike those in the directories that were searched.
        let dirs = Vec::from_iter(dirs.iter().map(|dir| dir.canonicalize().unwrap_or(dir.clone())));
        Ok(Self {
            name: name.to_owned(),
            processes: Processes::new(&dirs),
            dirs,
            filters: Vec::new(),
        })
    }

    /// One entry for each running client, ordered by PID.
    pub(crate) fn running(&mut self) -> Vec<Process> {
        let mut all = self.processes.refresh();
        all.retain(|it| it.name == self.name && it.state == State::Running);
        sort::by_key(&mut all, |process| process.pid);
        all
    }

    /// Returns the unexpired requests in the application's control files, by ring directory. If
    /// processes are running, the files that none of them reads are omitted.
    pub(crate) fn requests(&mut self) -> Result<BTreeMap<PathBuf, Vec<Request>>, String> {
        let mut roots = self.roots_in_use();
        if roots.is_empty() {
            roots = self.ring_roots(false);
        }

        let mut all = BTreeMap::new();
        for root in roots {
            let dir = root.join(&self.name);
            let active = Directory::open(&dir).and_then(|it| active_requests(&dir, it.owner()?));
            match active {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(failure("read", &dir, &error)),
                Ok(active) => {
                    all.insert(root, active);
                }
            }
        }
        Ok(all)
    }

    /// Updates each of the application's control files: removes the requests whose key (the name of
    /// a setting or action) is in `keys`, then adds `requests`.
    pub(crate) fn replace(&mut self, keys: &[&str], requests: &[Request]) -> Result<(), String> {
        let mut roots = self.ring_roots(!requests.is_empty());
        if roots.is_empty() && !requests.is_empty() {
            let named = finder::state_variable().map(|dir| vec![dir]);
            for root in named.unwrap_or_else(logdrive::internals::cli::slots::default_ring_roots) {
                file::create_private_directory(&root).map_err(|it| failure("write", &root, &it))?;
                roots.insert(root);
            }
        }

        // One user's broken directory must not keep the change from the others.
        let mut failures = Vec::new();
        for root in &roots {
            if let Err(error) = rewrite(root, &self.name, keys, requests) {
                failures.push(failure("write", &root.join(&self.name), &error));
            }
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
    }

    /// Waits until the running processes have responded as expected or a timeout passes, and
    /// returns their responses, ordered by PID.
    pub(crate) fn await_responses(&mut self, expected: &Expectation<'_>) -> Vec<Response> {
        let start = uptime::now();
        let mut is_search_due = true;
        let mut is_last = false;
        loop {
            let running = self.running();
            if is_search_due {
                self.find_filters(&running);
                self.lower_filters(&running, expected.lowest);
            }
            let responses = self.responses(running, expected);
            if is_last {
                return responses;
            }

            let waited = uptime::now() - start;
            let is_open = |response: &Response| match response.answer {
                Answer::Confirmed => false,
                Answer::Armed => expected.lowest.is_some() && waited < IDLE_TIMEOUT,
                Answer::Idle(_) => expected.lowest.is_some() || waited < IDLE_TIMEOUT,
                // An error may refer to the previous control file.
                Answer::Refused(_) | Answer::Missing => response.follows_control,
            };
            let is_done = !responses.iter().any(is_open) && (expected.is_final)(&responses);

            // The last round finds the children that were forked before their parent had the
            // change.
            is_last = is_done || waited >= ANSWER_TIMEOUT;
            is_search_due = is_last;
            if !is_last {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
    }

    fn find_filters(&mut self, running: &[Process]) {
        let mut roots = BTreeSet::from_iter(self.processes.roots.values());
        roots.extend(running.iter().filter_map(|process| process.root.as_ref()));
        self.filters = level_filters::find(&self.name, roots.into_iter());
    }

    /// Lowers the level filters of the processes that have no threads to read the control file.
    fn lower_filters(&mut self, running: &[Process], lowest: Option<Threshold>) {
        let Some(lowest) = lowest else { return };
        for filter in &mut self.filters {
            if !running.iter().any(|process| is_same(process, filter) && process.has_published) {
                filter.lower(lowest);
            }
        }
    }

    fn responses(&self, running: Vec<Process>, expected: &Expectation<'_>) -> Vec<Response> {
        let mut responses = Vec::new();
        for filter in &self.filters {
            let is_listed = running.iter().any(|process| is_same(process, filter))
                || responses.iter().any(|it: &Response| it.pid == Some(filter.pid));
            if !is_listed {
                let answer = idle_answer(Some(filter));
                responses.push(Response::new(Some(filter.pid), answer, None));
            }
        }

        for process in running {
            let answer = if process.has_published {
                answer(&process, expected)
            } else {
                idle_answer(self.filters.iter().find(|it| is_same(&process, it)))
            };
            responses.push(Response::new(process.pid, answer, process.control));
        }
        sort::by_key(&mut responses, |response| response.pid);
        responses
    }

    /// Returns the ring directories of the application's running processes.
    fn roots_in_use(&mut self) -> BTreeSet<PathBuf> {
        let running = self.running();
        self.find_filters(&running);
        let of_filters = self.filters.iter().map(|filter| filter.root.clone());
        running.into_iter().filter_map(|process| process.root).chain(of_filters).collect()
    }

    /// Returns the ring directories that have a process or a directory of this application. A
    /// service in a crash loop may have only that. If there are none and `includes_unused` is set,
    /// returns the `--dir` directories, where a process may start later.
    fn ring_roots(&mut self, includes_unused: bool) -> BTreeSet<PathBuf> {
        let mut roots = self.roots_in_use();
        let has_name = |root: &&PathBuf| root.join(&self.name).symlink_metadata().is_ok();
        roots.extend(self.processes.roots.values().filter(has_name).cloned());
        if roots.is_empty() && includes_unused {
            roots.extend(self.dirs.iter().cloned());
        }
        roots
    }

    /// Returns the line that says that no process was found.
    pub(crate) fn absence(&self) -> &'static str {
        if self.dirs.is_empty() && file::effective_user() != 0 {
            "no running process of this user has this name; for another user's, use sudo"
        } else {
            "no running process has this name; see `logdrive top`"
        }
    }
}

fn is_same(process: &Process, filter: &FoundFilter) -> bool {
    let id = processes::root_id;
    process.pid == Some(filter.pid) && process.root.as_deref().and_then(id) == id(&filter.root)
}

fn idle_answer(filter: Option<&FoundFilter>) -> Answer {
    match filter {
        Some(filter) if filter.has_framework() => Answer::Idle(
            "it has not logged, and nothing passes the change to its framework; log one record \
             after each fork",
        ),
        Some(filter) if filter.is_reachable() => Answer::Armed,
        Some(_) | None => Answer::Idle(
            "it has not logged, and follows from its first record; to reach it before, run this \
             command as root",
        ),
    }
}

fn answer(process: &Process, expected: &Expectation<'_>) -> Answer {
    let status = match &process.control {
        None => return Answer::Refused("its version of logdrive is too old".to_owned()),
        Some(Control::Off(_)) => return Answer::Refused("it has control=off".to_owned()),
        Some(Control::On(status)) => status,
    };
    if let Some(error) = &status.error {
        return Answer::Refused(error.clone());
    }

    let applied = Vec::from_iter(status.applied.iter().map(String::as_str));
    let is_confirmed = (expected.is_confirmed)(process.root.as_deref(), &applied);
    if is_confirmed { Answer::Confirmed } else { Answer::Missing }
}

fn active_requests(dir: &Path, owner: u32) -> io::Result<Vec<Request>> {
    let mut requests = control::read(&dir.join(CONTROL_FILE), owner)?;
    let now = uptime::now();
    requests.retain(|request| request.is_active(now));
    Ok(requests)
}

fn rewrite(root: &Path, name: &str, keys: &[&str], added: &[Request]) -> io::Result<()> {
    let directory = Directory::open(root)?.subdirectory(name)?;
    let owner = directory.owner()?;
    let user = file::effective_user();
    let path = root.join(name);
    let is_own = || path.symlink_metadata().is_ok_and(|it| owner::is_own(&path, &it));
    if user != 0 && owner != 0 && !is_own() {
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
    let mut requests = active_requests(&path, author).unwrap_or_default();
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
