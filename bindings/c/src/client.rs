//! The functions that open, configure, flush and close a client.

use std::ffi::c_char;

use logdrive_bindings::client::timeout_from_ms;
use logdrive_bindings::guard;
use logdrive_core::internals::bindings::client::{ClientExt, Start, exit};
use logdrive_core::internals::bindings::sys::signal_stack;
use logdrive_core::{Client, Code, Config, Error};

use crate::arguments::TextBuffer;
use crate::handles::{ClientEntry, ClientHandle, ConfigHandle, LoggerHandle, Sharing};
use crate::{arguments, codes, handles, stale};

/// Like logdrive_open_url, with a configuration, which is copied.
///
/// # Safety
/// `client` is writable; `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_open(
    config: *const ConfigHandle,
    client: *mut *mut ClientHandle,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        let report = unsafe { TextBuffer::new(error, error_size) };
        report.report((|| {
            // SAFETY: promised by the caller.
            unsafe { arguments::store(client, std::ptr::null_mut())? };
            let config = handles::config(config)?;
            // SAFETY: promised by the caller.
            unsafe { open(&config, client) }
        })())
    })
}

/// Opens a client for a URL such as "file:///var/log/shop/app.log?name=shop". It does not connect,
/// so it succeeds during an outage. Options in the URL override LOGDRIVE_* environment variables.
///
/// The first record starts the background threads. At a normal exit, open clients are flushed, as
/// docs/sdk.md describes. On failure, `*client` is NULL and `error` (optional) receives the reason.
///
/// # Safety
/// `url` is NUL-terminated; `client` is writable; `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_open_url(
    url: *const c_char,
    client: *mut *mut ClientHandle,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        let report = unsafe { TextBuffer::new(error, error_size) };
        report.report((|| {
            // SAFETY: promised by the caller.
            let url = unsafe {
                arguments::store(client, std::ptr::null_mut())?;
                arguments::c_text(url, "url")?
            };
            let mut config = Config::from_url(url)?;
            config.load_environment(std::env::vars_os())?;
            // SAFETY: promised by the caller.
            unsafe { open(&config, client) }
        })())
    })
}

/// Like logdrive_open_url, for the sinks of a logging framework. A NULL `url` means LOGDRIVE_URL.
///
/// All callers with the same URL get the same client, also from different plugins. It is meant to
/// stay open until exit, so that replacing a sink does not wait and destructors can log.
/// logdrive_close closes it for all of them.
///
/// # Safety
/// `url` is NULL or NUL-terminated; `client` is writable; `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_open_shared(
    url: *const c_char,
    client: *mut *mut ClientHandle,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        unsafe { TextBuffer::new(error, error_size).report(share(url, Start::Now, client)) }
    })
}

/// Like logdrive_open_shared, for a sink whose program runs on after an error. It succeeds even if
/// a certificate, key, password or token is missing or unusable. Records then wait in the spool
/// until it appears, and a warning names it.
///
/// # Safety
/// `url` is NULL or NUL-terminated; `client` is writable; `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_open_for_sink(
    url: *const c_char,
    client: *mut *mut ClientHandle,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        unsafe {
            TextBuffer::new(error, error_size).report(share(url, Start::NowAwaitingSecrets, client))
        }
    })
}

/// # Safety
/// `url` is NULL or NUL-terminated; `client` is writable.
unsafe fn share(
    url: *const c_char,
    start: Start,
    client: *mut *mut ClientHandle,
) -> Result<(), Error> {
    // SAFETY: promised by the caller.
    let url = unsafe {
        arguments::store(client, std::ptr::null_mut())?;
        if url.is_null() { None } else { Some(arguments::c_text(url, "url")?) }
    };
    let handle = open_shared(url, start)?;
    // SAFETY: promised by the caller.
    unsafe { arguments::store(client, handle) }.map_err(Error::from)
}

fn open_shared(url: Option<&str>, start: Start) -> Result<*mut ClientHandle, Error> {
    if let Some(handle) = handles::shared_client(url) {
        return Ok(handle);
    }
    let mut config = url.map_or_else(|| Ok(Config::new()), Config::from_url)?;
    config.load_environment(std::env::vars_os())?;
    // A lazy start would create the files in the first log call, which may be a crash handler's.
    let shared_handle = Client::lease(&config, start, None)?;
    stale::follow_options(shared_handle.client());
    let open = shared_handle.client().clone();
    let sharing = Sharing { url: url.map(str::to_owned), _shared_handle: shared_handle };
    Ok(handles::add_client(open, Some(sharing))?)
}

/// # Safety
/// `client` points to a writable pointer, if it is not NULL.
unsafe fn open(config: &Config, client: *mut *mut ClientHandle) -> Result<(), Error> {
    let opened = Client::start(config)?;
    stale::follow_options(&opened);
    let handle = handles::add_client(opened, None)?;
    // SAFETY: promised by the caller.
    unsafe { arguments::store(client, handle) }.map_err(Error::from)
}

/// Gets the logger for a stream (Kafka topic). A NULL `name` selects the topic in the URL.
///
/// The client owns the logger and supports 64 streams. This call allocates, so keep the result. On
/// failure, `*logger` is NULL.
///
/// # Safety
/// `name` is NULL or NUL-terminated; `logger` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_stream(
    client: *mut ClientHandle,
    name: *const c_char,
    logger: *mut *mut LoggerHandle,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        unsafe { arguments::store(logger, std::ptr::null_mut())? };
        let open = handles::client(client)?;
        let found = if name.is_null() {
            handles::add_logger(client, &open)?
        } else {
            // SAFETY: promised by the caller.
            let name = unsafe { arguments::c_text(name, "name") }.map_err(|e| e.code())?;
            let of_stream = open.stream(name).map_err(|error| error.code())?;
            handles::add_logger(client, &of_stream)?
        };
        // SAFETY: promised by the caller.
        unsafe { arguments::store(logger, found) }
    })
}

/// Sets the client's default level. Rules for names and paths in the `level` option still apply.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_set_level(client: *mut ClientHandle, severity: i32) -> i32 {
    guard::blocking(|| {
        let severity = codes::severity(severity)?;
        handles::client(client)?.set_level(severity);
        Ok(())
    })
}

/// Replaces the rules of the `level` option, and its default level if `directives` has one, as in
/// "warn,db=debug". On failure, nothing changes and `error` (optional) receives the reason.
///
/// # Safety
/// `directives` is NUL-terminated; `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_set_levels(
    client: *mut ClientHandle,
    directives: *const c_char,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        let report = unsafe { TextBuffer::new(error, error_size) };
        // SAFETY: promised by the caller.
        let directives = unsafe { arguments::c_text(directives, "directives") };
        report.report(directives.and_then(|text| handles::client(client)?.set_levels(text)))
    })
}

/// Ships the records that are in the flight recorder now, from the buffers of all threads. It does
/// not wait for them, but a later flush does. Without the option `recorder`, it has no effect.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_dump(client: *mut ClientHandle) -> i32 {
    guard::blocking(|| handles::client(client).map(|open| open.dump()))
}

/// Starts the client in this process now, and reopens its log files.
///
/// Call it in a worker once that has dropped its privileges. The worker then delivers what crashed
/// workers have left, even if it never logs, and its first record needs no new file or thread. Call
/// it in a privileged master after a log rotation: it creates the missing files, and its workers
/// follow even if they may not open them.
///
/// It waits up to a second for the last lines of crashed processes, but never for a server. It is
/// not async-signal-safe. It also fails if this process cannot use the directories that make its
/// records durable. On failure, `error` (optional) receives the reason, and the client stays open.
///
/// A change of user begins a new run. The statistics restart, the flight recorder starts empty, and
/// records of one Kafka key can be reordered across the change. Earlier records that are
/// undelivered at the exit wait until the program next starts as root. Without this call, the
/// client notices the change within a second. If the new user may not write to ring.dir, the client
/// uses that user's default directory. Without any writable directory, as after chroot, a crash can
/// lose its records.
///
/// # Safety
/// `error` has `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_reopen(
    client: *mut ClientHandle,
    error: *mut c_char,
    error_size: usize,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        let report = unsafe { TextBuffer::new(error, error_size) };
        let open = handles::client(client).map_err(Error::from);
        report.report(open.and_then(|open| open.reopen()))
    })
}

/// Continues under a new instance ID.
///
/// Call it in each copy of a process that was restored from a snapshot, before that copy logs.
/// Otherwise the copies number their records alike, and readers discard all but one as duplicates.
/// Loggers stay valid, the statistics restart, and earlier records are flushed as by a close.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_renew_identity(client: *mut ClientHandle) -> i32 {
    guard::blocking(|| {
        let open = handles::client(client)?;
        open.renew_identity().map_err(|error| error.code())
    })
}

/// Blocks until every record accepted so far is acknowledged or counted as dropped. Outside a
/// handler, that includes the records that ended child processes have left.
///
/// Returns LOGDRIVE_DEADLINE_EXCEEDED after `deadline_ms`; the records then remain in the spool.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_flush(client: *mut ClientHandle, deadline_ms: u64) -> i32 {
    guard::blocking(|| {
        // A crash handler may call it.
        signal_stack::with_room_to_wait(|| {
            let open = handles::client(client)?;
            open.flush(timeout_from_ms(deadline_ms)).map_err(|error| error.code())
        })
    })
}

/// Waits up to `deadline_ms` for the network destinations, after a FATAL record that may be
/// followed by an abort. The option flush_on covers the local outputs.
///
/// A program may continue after such a record, so a client waits at most once in ten seconds.
/// Returns LOGDRIVE_DEADLINE_EXCEEDED if it timed out or did not wait.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_flush_before_abort(client: *mut ClientHandle, deadline_ms: u64) -> i32 {
    guard::blocking(|| {
        signal_stack::with_room_to_wait(|| {
            let open = handles::client(client)?;
            let is_flushed = open.flush_before_abort(timeout_from_ms(deadline_ms));
            if is_flushed { Ok(()) } else { Err(Code::DeadlineExceeded) }
        })
    })
}

/// Waits until the files and standard streams have all accepted records, as long as they make
/// progress. It never waits for the network, so a framework may call it after each record.
///
/// Returns LOGDRIVE_DEADLINE_EXCEEDED if an output has stalled.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_flush_local(client: *mut ClientHandle) -> i32 {
    guard::blocking(|| {
        signal_stack::with_room_to_wait(|| {
            let is_flushed = handles::client(client)?.flush_local();
            if is_flushed { Ok(()) } else { Err(Code::DeadlineExceeded) }
        })
    })
}

/// Writes the accepted records of all clients to their files, standard streams and spools. It is
/// async-signal-safe, for a handler that then ends the process. It never waits for the network.
///
/// Returns LOGDRIVE_DEADLINE_EXCEEDED if an output has stalled, or after two seconds.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_flush_in_signal_handler() -> i32 {
    guard::blocking(Client::flush_in_signal_handler)
}

/// Makes the exit flush in an ordinary exit handler, instead of before all of them. The Quill sink
/// calls it: during a wait, Quill would free the queue in which the exiting thread's handlers log.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_defer_exit_flush() {
    guard::value((), exit::defer);
}

/// Like logdrive_flush, and also reports losses.
///
/// On LOGDRIVE_OK, `*lost` is the number of records dropped or refused since the previous
/// successful call, so 0 means that everything was delivered.
///
/// # Safety
/// `lost` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_flush_checked(
    client: *mut ClientHandle,
    deadline_ms: u64,
    lost: *mut u64,
) -> i32 {
    guard::blocking(|| {
        // SAFETY: promised by the caller.
        unsafe { arguments::store(lost, 0)? };
        let client = handles::client(client)?;
        let report =
            client.flush_checked(timeout_from_ms(deadline_ms)).map_err(|error| error.code())?;
        // SAFETY: promised by the caller.
        unsafe { arguments::store(lost, report.dropped + report.refused) }
    })
}

/// Stops accepting records, flushes for up to `deadline_ms`, and releases the client.
///
/// Whatever the result, later calls with the client or its loggers return LOGDRIVE_CLOSED. After
/// LOGDRIVE_DEADLINE_EXCEEDED, the next process with the same `name` delivers the remaining
/// records. LOGDRIVE_IO means that a destination has dropped records. NULL is ignored.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_close(client: *mut ClientHandle, deadline_ms: u64) -> i32 {
    guard::blocking(|| close(client, Some(deadline_ms)))
}

/// Like logdrive_close, and waits as the `close.deadline` option says.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_close_default(client: *mut ClientHandle) -> i32 {
    guard::blocking(|| close(client, None))
}

fn close(client: *mut ClientHandle, deadline_ms: Option<u64>) -> Result<(), Code> {
    if client.is_null() {
        return Ok(());
    }
    // The shared handle must outlast the close, because dropping it would start another.
    let ClientEntry { client, sharing: _kept, .. } = handles::remove_client(client)?;
    client.close_checked(deadline_ms.map(timeout_from_ms)).map_err(|error| error.code())
}
