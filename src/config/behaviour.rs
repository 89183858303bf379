//! The settings that depend on who opens a client, and that no option changes.
//!
//! Each is named for its effect, so the code that reads one need not know who is calling.
//! [`Behaviour::default`] describes an application's client. Bindings change it in `binding`, and
//! the command has a row for each of its kinds of client.

/// How much of its records' origin a client knows, and so adds unless `record.origin` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KnownOrigin {
    /// Neither the service nor the host.
    Nothing,
    /// The host.
    Host,
    /// Also the service, if the client has a `name`.
    Name,
    /// Also the service, which is the process's entry point if the client has no `name`.
    Program,
}

impl KnownOrigin {
    pub(crate) fn has_service(self) -> bool {
        matches!(self, Self::Name | Self::Program)
    }
}

/// What a client does because of who opens it.
#[derive(Clone, Debug, PartialEq)]
pub struct Behaviour {
    /// Whether the records may go to standard error if no server is usable or named.
    pub may_default_to_stderr: bool,
    /// Whether the start checks and opens the log files. Otherwise their first write does.
    pub opens_log_files_at_start: bool,
    /// Whether `rotate.on_open` applies.
    pub may_rotate_on_open: bool,
    /// Whether root creates the spool's first segment at once, which a later user could not.
    pub prepares_for_change_of_user: bool,
    /// Whether the threads of a local output may end while it is idle.
    pub ends_idle_threads: bool,
    /// Whether records are given up once the reader of an anonymous pipe has gone.
    pub ends_output_at_broken_pipe: bool,
    /// Whether the sender prints a warning about `watermarks.topic` itself.
    pub prints_topic_warning: bool,
    /// Whether a close waits for a first connection if it has only ends to tell.
    pub awaits_connection_for_ends: bool,

    /// Whether opening starts the threads if there are orphans.
    pub recovers_at_open: bool,
    /// Whether an orphan is first left to the process that takes over its worker number.
    pub prefers_own_worker_number: bool,
    /// Whether the client also adopts from its service's other names and fallback directories.
    pub searches_whole_service: bool,
    /// The ID of the only key whose orphans it adopts, whatever its own.
    pub chosen_key: Option<String>,
    /// Whether its end may leave records to an heir, and waits for those of its descendants.
    pub has_relatives: bool,
    /// Whether it writes a pointer to its spool directory, and backlog markers for its own records.
    pub leaves_traces: bool,
    /// Whether its slot tells recovery that the next run reads again what has not been spooled.
    pub rereads_input: bool,
    /// Whether its records have no process ID, and its slot tells recovery that input may have died
    /// in a pipe.
    pub reads_pipes: bool,

    /// Whether its instance ID makes the tools leave out its slot and its records.
    pub is_hidden_from_tools: bool,
    /// The service under whose name it reports, in place of `name`.
    pub reported_service: Option<String>,
    /// The host that it reports, in place of its own.
    pub reported_host: Option<String>,
    /// What it can say of the service and host that its records come from.
    pub known_origin: KnownOrigin,
    /// Whether the default of `redact.detect` applies to what it sends to a server.
    pub detects_secrets: bool,

    /// Whether our signal handler is also installed for SIGSEGV, SIGILL and SIGFPE.
    pub(crate) handles_faults: bool,
    /// Whether a log call must allow for being made by a signal handler.
    pub(crate) expects_calls_from_signal_handlers: bool,
    /// Whether `direct_writes` makes `flush_on=error` the default for files.
    pub(crate) flushes_files_at_error: bool,
}

impl Default for Behaviour {
    fn default() -> Self {
        Self {
            may_default_to_stderr: true,
            opens_log_files_at_start: true,
            may_rotate_on_open: true,
            prepares_for_change_of_user: true,
            ends_idle_threads: true,
            ends_output_at_broken_pipe: true,
            prints_topic_warning: false,
            awaits_connection_for_ends: false,

            recovers_at_open: true,
            prefers_own_worker_number: true,
            searches_whole_service: true,
            chosen_key: None,
            has_relatives: true,
            leaves_traces: true,
            rereads_input: false,
            reads_pipes: false,

            is_hidden_from_tools: false,
            reported_service: None,
            reported_host: None,
            known_origin: KnownOrigin::Program,
            detects_secrets: true,

            handles_faults: true,
            expects_calls_from_signal_handlers: true,
            flushes_files_at_error: false,
        }
    }
}
