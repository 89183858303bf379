//! The process: its identity, its limits, its forks and its exit.
//!
//! This folder may use only the rest of `sys`. This file has the tokens that identify a process.
//!
//! They serve to recognise this process's own slots, and slots whose owner is running but has lost
//! its locks. A token never proves that a process is dead.

pub(crate) mod cgroup;
pub(crate) mod cpu;
pub(crate) mod exit;
pub(crate) mod fork;
pub(crate) mod gate;
pub(crate) mod group;
pub(crate) mod last_thread;
pub(crate) mod per_process;

use std::fs;
use std::os::unix::fs::MetadataExt;

use crate::sys::fs::file::{effective_user, read_short_text};
use crate::sys::os;
use crate::sys::process::per_process::PerProcess;

/// Returns a string that identifies this process even if its PID is reused. Every copy of the
/// library in the process computes the same string, and caches it so that `chroot` cannot change
/// it.
///
/// It consists of the PID, the start time, the PID namespace and the stack address, which changes
/// on `exec`.
///
/// If `/proc` hides the stack address, `os::run_id` takes its place, because under gVisor the other
/// fields repeat when a sandbox restarts. Without `/proc`, only the PID and `os::run_id` are used.
pub(crate) fn token() -> String {
    static TOKEN: PerProcess<String> = PerProcess::new();
    let own = || Stat::of(std::process::id()).map(|stat| stat.own_token(os::run_id()));
    TOKEN.get_or_init(|| own().unwrap_or_else(token_without_proc)).clone()
}

fn token_without_proc() -> String {
    format!("{} 0 0 {}", std::process::id(), os::run_id())
}

/// Returns whether the process that `token` identifies is known to be running.
///
/// False does not prove that it is dead, so callers then check its file locks. Nothing is known
/// without `/proc`, or about a process of another user or PID namespace.
pub(crate) fn runs(token: &str) -> bool {
    token == self::token()
        || token == token_without_proc()
        || pid_in(token).and_then(token_of).is_some_and(|current| current == token)
}

/// Returns the PID of the process that `token` identifies.
pub fn pid_in(token: &str) -> Option<u32> {
    token.split(' ').next()?.parse().ok()
}

/// Returns the identifying string (see `token`) of process `pid` in our PID namespace. Returns
/// `None` if there is no such process, or if `/proc` hides its stack address.
pub(crate) fn token_of(pid: u32) -> Option<String> {
    Stat::of(pid)?.token()
}

/// Returns the tokens of this process's parent, its parent and so on, as far as `/proc` shows them.
pub(crate) fn ancestors() -> impl Iterator<Item = String> {
    let mut next = std::os::unix::process::parent_id();
    std::iter::from_fn(move || {
        let stat = Stat::of(next)?;
        next = stat.parent;
        stat.token()
    })
}

/// What `/proc` shows of a process.
struct Stat {
    /// The PID, the start time and the PID namespace, separated by spaces.
    prefix: String,
    stack: Option<u64>,
    parent: u32,
}

impl Stat {
    fn of(pid: u32) -> Option<Self> {
        let stat = read_short_text(format!("/proc/{pid}/stat"))?;
        let namespace = fs::metadata("/proc/self/ns/pid").map_or(0, |metadata| metadata.ino());
        Some(Self::parse(pid, &stat, namespace))
    }

    fn parse(pid: u32, stat: &str, namespace: u64) -> Self {
        // The second field is the program's name in parentheses, and may contain spaces.
        let behind_name = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
        let field = |number: usize| behind_name.split_whitespace().nth(number - 3).unwrap_or("0");
        let stack = field(28).parse().ok().filter(|address| *address != 0);
        let parent = field(4).parse().unwrap_or(0);
        Self { prefix: format!("{pid} {} {namespace}", field(22)), stack, parent }
    }

    fn token(&self) -> Option<String> {
        self.stack.map(|stack| format!("{} {stack}", self.prefix))
    }

    fn own_token(&self, run_id: u64) -> String {
        self.token().unwrap_or_else(|| format!("{} {run_id}", self.prefix))
    }
}

/// Returns this process's effective user ID as seen from outside its user namespace, for example
/// outside a rootless container. If the ID has no mapping, it is returned unchanged.
pub(crate) fn user_outside() -> String {
    let map = read_short_text("/proc/self/uid_map").unwrap_or_default();
    let user = u64::from(effective_user());
    map.lines().find_map(|line| outside(line, user)).unwrap_or(user).to_string()
}

/// Maps the ID `user` to the parent user namespace with one line of `/proc/self/uid_map`, which
/// holds the first inner ID, the first outer ID and a count. Returns `None` if the line does not
/// cover `user`.
fn outside(line: &str, user: u64) -> Option<u64> {
    let mut numbers = line.split_whitespace().map(|number| number.parse::<u64>().ok());
    let inside = numbers.next()??;
    let outside = numbers.next()??;
    let count = numbers.next()??;
    (inside..inside.checked_add(count)?).contains(&user).then(|| outside + (user - inside))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_user_id_is_mapped_by_the_uid_map_line_that_covers_it() {
        assert_eq!(outside("         0      12346          1", 0), Some(12346));
        assert_eq!(outside("1 100000 65536", 1000), Some(100_999));
        assert_eq!(outside("1 100000 65536", 0), None);
        assert_eq!(outside("rubbish", 0), None);
    }

    #[test]
    fn the_token_has_pid_start_and_namespace_and_stays_the_same() {
        let token = token();
        let fields: Vec<u64> = token.split(' ').map(|field| field.parse().unwrap()).collect();
        assert_eq!(fields[0], u64::from(std::process::id()));
        assert!(fields.len() == 4 && fields.iter().all(|field| *field > 0), "{token}");
        assert_eq!(token, super::token());
    }

    #[test]
    fn runs_of_a_sandbox_that_hides_the_stack_have_different_tokens() {
        let gvisor = format!("1 (app) R {}7 {}", "0 ".repeat(18), "0 ".repeat(30));
        let stat = Stat::parse(1, &gvisor, 124);
        assert_eq!([5, 6].map(|run_id| stat.own_token(run_id)), ["1 7 124 5", "1 7 124 6"]);
        assert_eq!(stat.token(), None, "it would match an earlier run's");
    }

    #[test]
    fn a_token_made_without_proc_identifies_only_this_run() {
        assert!(runs(&token_without_proc()));
        assert!(!runs(&format!("{} 0 0 0", std::process::id())));
        let namespace = fs::metadata("/proc/self/ns/pid").unwrap().ino();
        assert!(!runs(&format!("{} 0 {namespace} 0", u32::MAX)));
    }

    #[test]
    fn a_process_runs_until_it_is_killed() {
        let mut echo = Command::new("cat");
        let mut child = echo.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        // Once the child responds, it has completed `exec` and has its own stack address.
        child.stdin.as_mut().unwrap().write_all(b"!").unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let token = token_of(child.id()).unwrap();
        assert!(runs(&token) && runs(&super::token()) && !runs("-"));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!runs(&token));
    }
}
