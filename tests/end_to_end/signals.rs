//! Logging from a signal handler, which is refused only if it interrupted a slow log call.

#![allow(unsafe_code, reason = "the standard library has no signal handlers")]

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use logdrive::{Code, Logger, Severity};

use crate::support::test_env::{TestEnv, cat_lines, verify};
use crate::support::{ReceiverProcess, wait};

static LOGGER: OnceLock<Logger> = OnceLock::new();
static LOGGED: AtomicU64 = AtomicU64::new(0);
static REENTRANT: AtomicU64 = AtomicU64::new(0);
static OTHERWISE: AtomicU64 = AtomicU64::new(0);

extern "C" fn log_from_handler(_: libc::c_int) {
    let Some(logger) = LOGGER.get() else { return };
    let counter = match logger.log(Severity::Info, "from a handler") {
        Ok(()) => &LOGGED,
        Err(Code::Reentrant) => &REENTRANT,
        Err(_) => &OTHERWISE,
    };
    // SeqCst: the test reads the counts when the threads have ended.
    counter.fetch_add(1, Ordering::SeqCst);
}

#[test]
fn signal_handler_is_refused_only_if_it_interrupts_a_slow_log_call() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let client = env.client(&[receiver.address], "ring.full=block&ring.full_deadline=1m");
    assert!(LOGGER.set(client.stream("lines").unwrap()).is_ok());
    // SAFETY: the handler calls nothing but the log call, which is what is tested, and atomics.
    let before = unsafe {
        libc::signal(libc::SIGUSR2, log_from_handler as extern "C" fn(libc::c_int) as usize)
    };
    assert_ne!(before, libc::SIG_ERR);
    let is_done = AtomicBool::new(false);
    let (sender, receives) = std::sync::mpsc::channel();
    let logged = std::thread::scope(|scope| {
        let (client, is_done) = (&client, &is_done);
        let thread = scope.spawn(move || {
            // A thread's first record allocates, which must not happen in the handler.
            client.log(Severity::Info, "from the thread").unwrap();
            // SAFETY: `pthread_self` has no preconditions.
            sender.send(unsafe { libc::pthread_self() }).unwrap();
            let mut logged = 1;
            // SeqCst: any order would do.
            while !is_done.load(Ordering::SeqCst) {
                client.log(Severity::Info, "from the thread").unwrap();
                logged += 1;
            }
            logged
        });
        let target = receives.recv().unwrap();
        wait::until("many handlers have logged", || {
            // SAFETY: the thread lives until `is_done`.
            assert_eq!(unsafe { libc::pthread_kill(target, libc::SIGUSR2) }, 0);
            // SeqCst: as above.
            LOGGED.load(Ordering::SeqCst) >= 100
        });
        // SeqCst: as above.
        is_done.store(true, Ordering::SeqCst);
        thread.join().unwrap()
    });
    let (from_handlers, reentrant) =
        (LOGGED.load(Ordering::SeqCst), REENTRANT.load(Ordering::SeqCst));
    assert_eq!(OTHERWISE.load(Ordering::SeqCst), 0);
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert!(stats.refused.iter().all(|(reason, _)| *reason == "reentrant"));
    assert_eq!(stats.refused_total(), reentrant);
    assert_eq!(stats.accepted, logged + from_handlers);
    assert_eq!(LOGGER.get().unwrap().log(Severity::Info, "after close"), Err(Code::Closed));
    let lines = cat_lines(&[env.receiver_dir(0)]);
    let found = lines.iter().filter(|line| *line == b"from a handler").count() as u64;
    assert_eq!((found, lines.len() as u64), (from_handlers, logged + from_handlers));
    verify(&[env.receiver_dir(0)]);
}
