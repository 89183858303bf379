//! Fault 4: `fork`, `_Fork` and raw `clone` without exec while other threads log. Children and
//! grandchildren log and then call `exit` or `_exit`, with or without closing. The last child logs
//! while its parent is stopped, so any traffic on the parent's sockets would be the child's.

#![allow(unsafe_code, reason = "forks and calls libc directly")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use logdrive::Client;

use crate::delivered::Delivered;
use crate::host::{HostArgs, PayloadLogger};
use crate::row::Row;
use crate::support::counters::SharedCounters;
use crate::support::oracle::OutcomeCounts;
use crate::support::random::Random;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, timing, wait};
use crate::{delivered, host};

const OPTIONS: &str = "name=forked&spool.full=block&ring.full=block&ring.full_deadline=5m\
    &ring.bytes_max=4MiB&codec=none";
/// The number of children of one host. Each forks a grandchild.
const FORKS: u32 = 10;
/// The host, its children and grandchildren, and the child of the stopped parent.
const RUNS: u32 = 1 + 2 * FORKS + 1;
const RECORDS: u64 = 40;
/// The first of the counter slots, one per run, that are set to 1 if the run hung and was killed.
const HUNG: usize = RUNS as usize * host::THREADS_MAX;
/// A child forked without handlers can deadlock on a lock of glibc that a parent thread held.
/// No library can prevent that, so such a child is killed, a grandchild before its parent, and its
/// records are recovered. A child forked with handlers must never hang.
const HANG_SECONDS: [u32; 2] = [60, 30];
/// More than one hang in a hundred forks indicates a bug in logdrive.
const HUNG_DIVISOR: u64 = 100;
/// Records per burst. Bursts make forks interrupt log calls, and pauses give the children CPU time.
const BURST: u32 = 16;
const PAUSE: Duration = Duration::from_micros(200);
/// Limits the bursts, so that the host does not fill the disk while it waits for a hung child.
const BURSTS_MAX: u32 = 1_000;

#[test]
fn timed_fork_while_logging_loses_nothing() {
    let row = Row::begin("4", "fork without exec while logging", 20, 1_000);
    let (mut counts, mut hung) = (OutcomeCounts::default(), 0);
    for group in 0..row.runs().div_ceil(FORKS.into()) {
        let env = TestEnv::new();
        let dirs = [env.receiver_dir(0)];
        let receiver = ReceiverProcess::start(&dirs[0], &[]);
        let url = env.url_of_topic("forked", &[receiver.address], OPTIONS);
        let path = env.memory_file("counters");
        let counters = SharedCounters::create(&path, HUNG + RUNS as usize);
        host::run(
            host::command("fork::child_process", &url, &path, row.random(group).next(), ""),
            0,
        );
        let stats = env.drain(&url);
        assert_eq!(stats.panics, 0);
        let hung_here: u64 = (0..RUNS as usize).map(|run| counters.read(HUNG + run)).sum();
        hung += hung_here;
        let expected_records = host::accepted_records(&counters, RUNS, hung_here > 0);
        let verdict = Delivered::read(&dirs, "forked").check(&expected_records, 0);
        let remaining = env.remaining_files();
        assert!(
            verdict.difference() == 0 && remaining.is_empty(),
            "{verdict:?}, left {remaining:?}"
        );
        delivered::assert_accounted(&dirs);
        let (runs, reused) = delivered::numbers(&dirs);
        assert!(runs.values().all(|runs| runs.len() == 1), "an instance of two processes");
        // A child that hung immediately logged nothing and forked no grandchild.
        let least = RUNS as usize - 2 * hung_here as usize;
        assert!(runs.len() >= least && runs.len() <= RUNS as usize, "{} instances", runs.len());
        assert_eq!(reused, 0, "numbers used twice");
        counts += verdict;
        row.complete(FORKS.into());
    }
    timing::assert_limit(hung <= 1 + row.runs() / HUNG_DIVISOR, &format!("{hung} children hung"));
    let summary = format!(
        "as many grandchildren, 0 bytes of a child on its parent's sockets, {hung} ended in a lock of glibc"
    );
    row.finish(&summary, &counts);
}

/// Not a test: the child process of the test above.
#[test]
fn child_process() {
    let Some(HostArgs { url, counters, seed, .. }) = host::args() else { return };
    let mut random = Random::new(seed);
    let client = host::client(&url);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for thread in 1..4 {
            let (client, counters, is_done) = (&client, &counters, &is_done);
            scope.spawn(move || {
                let mut logger = PayloadLogger::new(counters, 0, thread);
                for burst in 0_u32.. {
                    if is_done.load(Ordering::Relaxed) {
                        break;
                    }
                    if burst < BURSTS_MAX {
                        (0..BURST).for_each(|_| logger.log(client).unwrap());
                    }
                    std::thread::sleep(PAUSE);
                }
            });
        }
        let mut logger = PayloadLogger::new(&counters, 0, 0);
        let mut children = Vec::new();
        for number in 0..FORKS {
            let run = 1 + 2 * number;
            let modes = random.next();
            let child = fork(modes, HANG_SECONDS[0], || run_child(&client, &counters, run, modes));
            children.push((child, modes, run));
            (0..RECORDS).for_each(|_| logger.log(&client).unwrap());
        }
        for (child, modes, run) in children {
            wait_for(child, modes, &counters, run);
        }
        is_done.store(true, Ordering::Relaxed);
    });
    client.flush(wait::TIMEOUT).unwrap();
    log_beside_a_stopped_parent(&client, &counters);
    client.close(wait::TIMEOUT).unwrap();
}

/// The body of a child: logs, forks a grandchild, and may close the client.
fn run_child(client: &Client, counters: &SharedCounters, run: u32, modes: u64) {
    let mut logger = PayloadLogger::new(counters, run, 0);
    let mut log = |count| (0..count).for_each(|_| logger.log(client).unwrap());
    log(modes >> 8 & 1);
    let next_modes = grandchild_modes(modes);
    let grandchild = fork(next_modes, HANG_SECONDS[1], || {
        let mut logger = PayloadLogger::new(counters, run + 1, 0);
        (0..RECORDS).for_each(|_| logger.log(client).unwrap());
    });
    log(RECORDS);
    if modes & 16 == 0 {
        client.clone().close(wait::TIMEOUT).unwrap();
    }
    wait_for(grandchild, next_modes, counters, run + 1);
}

/// A child forked without handlers must also fork without them. glibc's `fork` takes all `malloc`
/// locks, and one may be held forever in that child.
fn grandchild_modes(modes: u64) -> u64 {
    let next = modes >> 2;
    if has_handlers(next) && !has_handlers(modes) { next + 1 } else { next }
}

fn has_handlers(modes: u64) -> bool {
    modes.is_multiple_of(3)
}

/// Forks in one of three ways. The child runs `body` and calls `exit` or `_exit`, unless it hangs.
fn fork(modes: u64, hang_seconds: u32, body: impl FnOnce()) -> libc::pid_t {
    let seconds_max = if has_handlers(modes) { host::seconds_max() } else { hang_seconds };
    // SAFETY: the child only runs `body` and exits. With glibc, malloc and threads work in it.
    let child = unsafe {
        match modes % 3 {
            0 => libc::fork(),
            1 => _Fork(),
            _raw => libc::syscall(libc::SYS_clone, libc::SIGCHLD, 0, 0, 0, 0) as libc::pid_t,
        }
    };
    assert!(child >= 0);
    if child == 0 {
        kill_self_after(seconds_max);
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(body));
        let code = i32::from(outcome.is_err());
        if modes.is_multiple_of(3) && modes & 32 == 0 {
            std::process::exit(code);
        }
        // SAFETY: ends the child at once.
        unsafe { libc::_exit(code) };
    }
    child
}

/// Ends a child that hangs. `alarm` would not, because signals are blocked while a thread starts.
fn kill_self_after(seconds: u32) {
    // SAFETY: both structures may be all zeros, and each pointer is to a local or may be null.
    unsafe {
        let mut event: libc::sigevent = std::mem::zeroed();
        event.sigev_notify = libc::SIGEV_SIGNAL;
        event.sigev_signo = libc::SIGKILL;
        let mut timer = std::ptr::null_mut();
        assert_eq!(libc::timer_create(libc::CLOCK_MONOTONIC, &raw mut event, &raw mut timer), 0);
        let mut expiry: libc::itimerspec = std::mem::zeroed();
        expiry.it_value.tv_sec = seconds.into();
        assert_eq!(libc::timer_settime(timer, 0, &raw const expiry, std::ptr::null_mut()), 0);
    }
}

unsafe extern "C" {
    /// glibc 2.34: a fork that runs no handlers.
    fn _Fork() -> libc::pid_t;
}

fn wait_for(child: libc::pid_t, modes: u64, counters: &SharedCounters, run: u32) {
    let mut status = 0;
    // SAFETY: `status` is valid for writing.
    unsafe { libc::waitpid(child, &raw mut status, 0) };
    let was_ended = libc::WIFSIGNALED(status) && libc::WTERMSIG(status) == libc::SIGKILL;
    if was_ended && !has_handlers(modes) {
        counters.store(HUNG + run as usize, 1);
        return;
    }
    assert!(libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0, "status {status:#x}");
}

fn log_beside_a_stopped_parent(client: &Client, counters: &SharedCounters) {
    let sockets = sockets();
    assert!(!sockets.is_empty(), "the parent is connected");
    let parent = std::process::id();
    let child = fork(0, host::seconds_max(), || {
        wait::until("the parent is stopped", || {
            let status = std::fs::read_to_string(format!("/proc/{parent}/status")).unwrap();
            status.contains("State:\tT")
        });
        let sent = || sockets.iter().map(|socket| bytes_sent(*socket)).collect::<Vec<_>>();
        wait::until("what the parent had sent is acknowledged", || {
            sent().iter().all(|(_, packets_under_way)| *packets_under_way == 0)
        });
        let before = sent();
        let mut logger = PayloadLogger::new(counters, RUNS - 1, 0);
        (0..RECORDS).for_each(|_| logger.log(client).unwrap());
        let closed = client.clone().close(wait::TIMEOUT);
        let after = sent();
        // SAFETY: kill takes two integers and accesses no memory.
        unsafe { libc::kill(parent as libc::pid_t, libc::SIGCONT) };
        assert_eq!(before, after, "bytes of the child on the parent's sockets");
        assert!(closed.is_ok());
    });
    // SAFETY: stops this process, until the child wakes it.
    unsafe { libc::raise(libc::SIGSTOP) };
    wait_for(child, 0, counters, RUNS - 1);
}

/// The connected TCP sockets of this process.
fn sockets() -> Vec<libc::c_int> {
    let names = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    let numbers = names.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    numbers.filter(|socket| tcp_info(*socket).is_some()).collect()
}

/// Returns the acknowledged bytes and the unacknowledged packets.
fn bytes_sent(socket: libc::c_int) -> (u64, u32) {
    let info = tcp_info(socket).unwrap();
    let acknowledged = u64::from_le_bytes(info[120..128].try_into().unwrap());
    (acknowledged, u32::from_le_bytes(info[24..28].try_into().unwrap()))
}

/// `struct tcp_info` of an established connection (include/uapi/linux/tcp.h): tcpi_state at 0,
/// tcpi_unacked at 24, tcpi_bytes_acked at 120.
fn tcp_info(socket: libc::c_int) -> Option<[u8; 256]> {
    const ESTABLISHED: u8 = 1;
    let mut info = [0u8; 256];
    let mut length = info.len() as libc::socklen_t;
    // SAFETY: `info` has `length` bytes. The call fails for anything but a TCP socket.
    let outcome = unsafe {
        let to = info.as_mut_ptr().cast();
        libc::getsockopt(socket, libc::IPPROTO_TCP, libc::TCP_INFO, to, &raw mut length)
    };
    (outcome == 0 && length >= 128 && info[0] == ESTABLISHED).then_some(info)
}
