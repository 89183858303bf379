//! Finds processes through their level filters (see `client::level_filters`). That includes those
//! without a slot or threads, such as forked workers that have not logged.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use logdrive::internals::cli::client::{Address, FILE_PREFIX, ForeignPage};
use logdrive::internals::cli::record::Threshold;

/// A process that has a client of the application.
pub(crate) struct FoundFilter {
    /// The PID in the process's own namespace.
    pub pid: u32,
    /// The ring directory of the client.
    pub root: PathBuf,
    address: Address,
    /// `None` if this user cannot open it.
    page: Option<ForeignPage>,
}

impl FoundFilter {
    /// Returns whether a logging framework discards calls before they reach the level filter.
    pub(crate) fn has_framework(&self) -> bool {
        self.page.as_ref().is_some_and(|page| page.has_framework(self.address))
    }

    /// Returns whether the command can lower the level filter.
    pub(crate) fn is_reachable(&self) -> bool {
        self.page.is_some()
    }

    /// Makes the process read its control file at its next call from `lowest` on.
    pub(crate) fn lower(&mut self, lowest: Threshold) {
        if let Some(page) = &mut self.page
            && page.lower(self.address, lowest.number()).is_err()
        {
            self.page = None;
        }
    }
}

/// Lists the processes with a client called `name` in one of the ring directories `roots`. It finds
/// only those whose files in `/proc` this user may read.
pub(crate) fn find<'a>(name: &str, roots: impl Iterator<Item = &'a PathBuf>) -> Vec<FoundFilter> {
    let roots = Vec::from_iter(roots.filter_map(|root| Some((Address::of(root, name)?, root))));
    let mut found = Vec::new();
    for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let is_process = process.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit);
        if is_process {
            found.extend(filters_of(&process.path(), &roots));
        }
    }
    found
}

fn filters_of(process: &Path, roots: &[(Address, &PathBuf)]) -> Vec<FoundFilter> {
    let maps = fs::read(process.join("maps")).unwrap_or_default();
    let maps = String::from_utf8_lossy(&maps);
    // Each copy of the library in the process has its own page.
    let prefix = format!("/memfd:{FILE_PREFIX}");

    let mut found = Vec::new();
    for line in maps.lines() {
        let Some(name) = line.find(&prefix).map(|at| &line[at..]) else { continue };
        let Some(pid) = own_pid(process) else { break };

        // A daemon may have closed the descriptor. Only root can open a mapping.
        let mapping = process.join("map_files").join(line.split(' ').next().unwrap_or_default());
        let descriptors = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
        let mut links = descriptors.map(|entry| entry.path()).chain([mapping]);
        let file = links.find_map(|link| open_if_named(&link, name));

        for (address, root) in roots {
            let page =
                file.as_ref().and_then(|file| ForeignPage::read(file.try_clone().ok()?).ok());
            let has_client = match &page {
                Some(page) => page.has(*address),
                None => name.contains(&format!("{:016x}", address.0)),
            };
            if has_client {
                found.push(FoundFilter { pid, root: (*root).clone(), address: *address, page });
            }
        }
    }
    found
}

/// Opens the target of a `link` in `/proc`, if that is the memory file `name`.
fn open_if_named(link: &Path, name: &str) -> Option<File> {
    let is_meant = |link: &Path| fs::read_link(link).is_ok_and(|target| target == Path::new(name));
    if !is_meant(link) {
        return None;
    }

    // The process may replace the descriptor meanwhile. So the file is first opened without any
    // effect, and written only if it then still has that name.
    let path_only = OpenOptions::new().read(true).custom_flags(PATH_ONLY).open(link).ok()?;
    let own_link = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&path_only));
    if !is_meant(Path::new(&own_link)) {
        return None;
    }
    OpenOptions::new().read(true).write(true).open(own_link).ok()
}

/// The flag that opens a file only as a reference to it.
#[cfg(target_os = "linux")]
const PATH_ONLY: i32 = libc::O_PATH;
#[cfg(not(target_os = "linux"))]
const PATH_ONLY: i32 = libc::O_NONBLOCK;

fn own_pid(process: &Path) -> Option<u32> {
    let status = fs::read(process.join("status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
    field("NSpid:").or_else(|| field("Pid:"))?.split_whitespace().last()?.parse().ok()
}
