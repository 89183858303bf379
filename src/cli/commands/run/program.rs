//! Starts the program, forwards signals to it, and waits for its end.
//!
//! The program stays in the caller's process group. A terminal, a shell's job control and a signal
//! to that group thus reach it and its children as they would without this command. In a container
//! without a terminal, there is no such caller, and the program gets a group of its own.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::Command;

use libc::{SIGALRM, SIGCHLD, SIGCONT, SIGHUP, SIGTSTP, SIGTTIN, SIGTTOU, c_int, pid_t};
use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::time::Clock;

use super::ending::{self, Ending, Status};
use super::events::{Events, Signal};
use super::{is_process_one, warn};
use crate::sys::forwarding::Inherited;
use crate::sys::{child, forwarding};

/// A terminal sends these to a whole process group.
const FROM_TERMINAL: [c_int; 6] =
    [libc::SIGINT, libc::SIGQUIT, libc::SIGWINCH, SIGTSTP, SIGTTIN, SIGTTOU];

pub(super) struct Program {
    pid: pid_t,
    clock: Clock,
    started_at: Moment,
    is_suspended: bool,
    /// The signal that has asked this process to suspend itself, until the program has done so.
    suspension: Option<c_int>,
    has_warned: bool,
}

/// Must be called by the main thread, which then also waits.
pub(super) fn start(
    mut command: Command,
    signals: Inherited,
    gate: Option<UnixStream>,
    clock: Clock,
) -> io::Result<Program> {
    // Nothing shows whether a signal was sent to the group, in which case the program has it
    // already. Job control needs both processes in the group, though.
    let may_separate = !has_terminal();
    if may_separate && is_process_one() {
        command.process_group(0);
    }

    let pid = child::spawn(command, signals, gate)?;
    let started_at = clock.moment();
    child::release_inherited_descriptors();

    if may_separate && !is_process_one() {
        child::leave_group();
    }
    Ok(Program { pid, clock, started_at, is_suspended: false, suspension: None, has_warned: false })
}

fn has_terminal() -> bool {
    File::options().read(true).custom_flags(libc::O_NONBLOCK).open("/dev/tty").is_ok()
}

impl Program {
    /// Waits for the program's end.
    pub(super) fn wait(mut self, events: &mut Events) -> Ending {
        loop {
            let Some(signal) = events.next(None) else { continue };
            if signal.number != SIGCHLD {
                self.handle(signal);
            }

            if let Some(ending) = self.reap(events) {
                return ending;
            }

            // A shell waits for this process, and must not get the terminal before the program has
            // restored it.
            if let Some(signal) = self.suspension.take_if(|_| self.is_suspended) {
                forwarding::raise_default(signal);
            }
        }
    }

    fn handle(&mut self, signal: Signal) {
        match signal.number {
            SIGTSTP | SIGTTIN | SIGTTOU => self.suspension = Some(signal.number),
            SIGCONT => self.suspension = None,
            _ => {}
        }

        if self.lacks(signal) {
            self.forward(signal.number);
        }
    }

    fn forward(&mut self, signal: c_int) {
        let Err(error) = forwarding::send_to_any_user(self.pid, signal) else { return };
        if !std::mem::replace(&mut self.has_warned, true) {
            warn(&format!(
                "cannot forward {} to the program: {error}; if it has changed its user, start \
                 `logdrive run` as that user, or with CAP_KILL",
                ending::name_of(signal)
            ));
        }
    }

    /// Returns whether the program would have got `signal` in our place, but has not.
    fn lacks(&self, Signal { number, sender }: Signal) -> bool {
        if let Some(sender) = sender {
            // The program may have signalled its own group or its parent. But by signalling process
            // 1, it means to stop the container.
            return sender != self.pid || (is_process_one() && !child::shares_group(self.pid));
        }

        match number {
            // After a hang-up, the session's leader gets these before the groups do.
            SIGHUP | SIGCONT if child::is_session_leader() => true,
            SIGHUP | SIGCONT => !child::shares_group(self.pid),
            _ if FROM_TERMINAL.contains(&number) => !child::shares_group(self.pid),
            // A timer survives `exec`, but not `fork`. Other signals concern this process.
            _ => number == SIGALRM,
        }
    }

    /// Takes the changes of the children, and returns the program's end if that is among them.
    fn reap(&mut self, events: &Events) -> Option<Ending> {
        let children = if is_process_one() { child::ALL } else { self.pid };
        while let Ok(Some(change)) = child::reap(children) {
            if change.pid != self.pid {
                continue;
            }

            let status = match (change.status.code(), change.status.signal()) {
                (Some(code), _) => Status::Exited(code),
                (None, Some(signal)) => Status::Killed(signal),
                (None, None) => {
                    self.is_suspended = !change.status.continued();
                    continue;
                }
            };
            return Some(Ending {
                is_requested: status.is_requested(|signal| events.has_stop_request(signal)),
                status,
                duration: self.clock.moment().since(self.started_at),
                memory_peak_bytes: change.memory_peak_bytes,
                has_killed_others: false,
                is_output_open: false,
                console_loss: None,
            });
        }
        None
    }
}
