//! Result codes and the error type.
//!
//! Codes are shared with the C API. 0 means success, and a number never changes its meaning.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

macro_rules! codes {
    ($(
        $(#[doc = $doc:literal])+
        $variant:ident = $number:literal, $name:literal, $text:literal;
    )+) => {
        /// A result code. The numeric values are part of the ABI.
        ///
        /// ```
        /// # let log = logdrive::Client::for_tests()?;
        /// # use logdrive::{Code, Severity};
        /// let binary = vec![0; 1 << 20];
        /// assert_eq!(log.log(Severity::Info, binary), Err(Code::RecordTooLarge));
        /// # Ok::<(), logdrive::Error>(())
        /// ```
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(i32)]
        pub enum Code {
            $($(#[doc = $doc])+ $variant = $number,)+
        }

        impl Code {
            /// All codes, in numeric order.
            pub const ALL: &'static [Code] = &[$(Code::$variant,)+];

            /// The stable upper-case name, as in the C header without its prefix.
            pub const fn name(self) -> &'static str {
                match self { $(Code::$variant => $name,)+ }
            }

            /// A one-line description, with a suggested fix where there is one.
            pub const fn text(self) -> &'static str {
                match self { $(Code::$variant => $text,)+ }
            }
        }
    };
}

codes! {
    /// Success.
    Ok = 0, "OK", "success";
    /// The arena has no room left for this severity (see `ring.full`).
    RingFull = 1, "RING_FULL", "the rings are full: raise ring.bytes_max, log less, or set ring.full=block";
    /// The record is larger than `record.bytes_max`.
    RecordTooLarge = 2, "RECORD_TOO_LARGE", "the record is larger than record.bytes_max";
    /// The client was closed.
    Closed = 3, "CLOSED", "the client is closed";
    /// A log call was made inside another on the same thread, for example from a signal handler.
    Reentrant = 4, "REENTRANT", "log call refused: this thread is already inside a log call";
    /// An argument was malformed; the message names it.
    InvalidArgument = 5, "INVALID_ARGUMENT", "an argument is malformed";
    /// A configuration name, value or combination is wrong; the message names it.
    Configuration = 6, "CONFIGURATION", "the configuration is invalid";
    /// The deadline passed before all accepted records were acknowledged. They remain stored.
    DeadlineExceeded = 7, "DEADLINE_EXCEEDED", "the deadline passed; the records are still waiting";
    /// An operating system call failed; the message has its error.
    Io = 8, "IO", "an operating system call failed";
    /// The client already has 64 streams.
    TooManyStreams = 9, "TOO_MANY_STREAMS", "too many streams: the limit is 64 per client";
    /// More threads are logging than the arena has rings for.
    TooManyThreads = 10, "TOO_MANY_THREADS", "too many threads log at once: raise ring.threads_max";
    /// A bug in logdrive was caught and counted. The application can continue.
    Internal = 11, "INTERNAL", "an internal error was caught; please report it";
    /// A file is corrupt, foreign or of an unsupported version, and was quarantined.
    Damaged = 12, "DAMAGED", "a file is corrupt or has an unsupported format version";
    /// The background threads cannot be started at present, or a forked child has no rings yet
    /// because another thread is creating them or creating them has failed.
    Starting = 13, "STARTING", "the client's threads or rings are not ready yet; retry the log call";
    /// The spool is nearly full, and the rest is kept for more severe records (`spool.full`).
    SpoolFull = 14, "SPOOL_FULL", "the spool is full, or nearly full and the record is below WARN: raise spool.bytes_max";
}

impl Code {
    /// Returns the code with this number, if there is one.
    pub fn from_number(number: i32) -> Option<Code> {
        Code::ALL.iter().copied().find(|code| code.number() == number)
    }

    /// Returns the code's numeric value.
    pub const fn number(self) -> i32 {
        self as i32
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// An error: a [`Code`] and a detailed message.
///
/// The message includes all causes. To inspect one, use [`Error::downcast_ref`] or follow `source`.
///
/// ```
/// let error = logdrive::Client::open("stdout://?levl=info").unwrap_err();
/// assert_eq!(error.code(), logdrive::Code::Configuration);
/// assert!(error.to_string().contains("unknown option `levl`"));
/// ```
#[derive(Clone, Debug)]
pub struct Error {
    code: Code,
    detail: String,
    cause: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        (self.code, &self.detail) == (other.code, &other.detail)
    }
}

impl Eq for Error {}

// The cause is one of this crate's errors, which have no interior mutability.
impl UnwindSafe for Error {}
impl RefUnwindSafe for Error {}

impl Error {
    /// Creates an error with a detailed message.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into(), cause: None }
    }

    pub(crate) fn caused_by(
        code: Code,
        cause: impl std::error::Error + Send + Sync + 'static,
    ) -> Self {
        Self { code, detail: cause.to_string(), cause: Some(Arc::new(cause)) }
    }

    /// Returns the result code.
    pub fn code(&self) -> Code {
        self.code
    }

    /// Returns the underlying error of type `E`, such as a
    /// [`ConfigError`](crate::config::ConfigError) or an [`io::Error`](std::io::Error).
    pub fn downcast_ref<E: std::error::Error + 'static>(&self) -> Option<&E> {
        let mut cause: &(dyn std::error::Error + 'static) = self.cause.as_deref()?;
        while !cause.is::<E>() {
            cause = cause.source()?;
        }
        cause.downcast_ref()
    }
}

impl From<Code> for Error {
    fn from(code: Code) -> Self {
        Self::new(code, "")
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.detail.is_empty() {
            f.write_str(self.code.text())
        } else {
            f.write_str(&self.detail)
        }
    }
}

impl std::error::Error for Code {}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.cause.as_deref()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_contiguous_and_map_back() {
        for (index, code) in Code::ALL.iter().enumerate() {
            assert_eq!(code.number(), i32::try_from(index).unwrap());
            assert_eq!(Code::from_number(code.number()), Some(*code));
        }
        assert_eq!(Code::from_number(-1), None);
    }
}
