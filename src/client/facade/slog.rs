//! An adapter for `slog`. The values of a record and of its logger become attributes.
//!
//! ```no_run
//! use slog::o;
//!
//! let client = logdrive::Client::open("receivers://localhost:9092/app-logs?name=shop")?;
//! let drain = logdrive::facade::slog::Drain::new(&client);
//! let log = slog::Logger::root(drain, o!("service" => "shop"));
//! slog::info!(log, "request served"; "path" => "/cart", "status" => 200);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use std::fmt;

use ::slog::{KV, Key, Level, Never, OwnedKVList, Record, Serializer};

use crate::client::Client;
use crate::client::facade::adapter::{Adapter, Site};
use crate::client::facade::scratch::Scratch;
use crate::client::facade::upstream::Upstream;
use crate::client::to_value::Bytes;
use crate::record::Severity;

/// A drain that logs to the topic in the client's URL. It never fails, since refused records are
/// counted in the client's statistics, so it needs neither `Fuse` nor `Mutex`.
///
/// ```
/// let client = logdrive::Client::for_tests()?;
/// let log = slog::Logger::root(logdrive::facade::slog::Drain::new(&client), slog::o!());
/// slog::info!(log, "served"; "status" => 200);
/// assert_eq!(client.logged()[0].attribute("status"), Some("200"));
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Drain {
    adapter: Adapter,
}

impl Drain {
    /// Creates a drain that logs to `client`. The client stays open while the drain exists, unless
    /// the application closes the client explicitly.
    pub fn new(client: &Client) -> Self {
        let advice = "remove any filter before it, and enable the level among slog's features";
        Self { adapter: Adapter::behind(client, Upstream::new("the slog drain", advice)) }
    }

    adapter_options!();
}

impl ::slog::Drain for Drain {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        let file = Some(record.file());
        let line = Some(record.line());
        let site = Site { target: record.module(), module: None, file, line };
        let admission = self.adapter.admit(severity(record.level()), Some(site));

        self.adapter.log(admission, |scratch| {
            scratch.write_text(*record.msg());
            let mut attributes = Attributes(scratch);
            // If a value fails to serialize, the record is still logged with what was collected.
            let _own = record.kv().serialize(record, &mut attributes);
            let _inherited = values.serialize(record, &mut attributes);
            self.adapter.add_target(scratch, record.module());
            self.adapter.add_location(scratch, file, line);
        });
        Ok(())
    }

    /// Returns immediately. An accepted record already survives a crash, so there is no need to
    /// wait for the network.
    fn flush(&self) -> Result<(), ::slog::FlushError> {
        Ok(())
    }

    fn is_enabled(&self, level: Level) -> bool {
        self.adapter.is_enabled(severity(level))
    }
}

struct Attributes<'a>(&'a mut Scratch);

/// A serializer for outputs that do not support typed attributes. It relies on slog's default
/// methods, which format a value as text, and stores that text as the attribute.
struct Untyped<'a>(&'a mut Scratch);

macro_rules! scalars {
    ($($method:ident $type:ty),+) => {$(
        fn $method(&mut self, key: Key, value: $type) -> ::slog::Result {
            self.0.add(AsRef::<str>::as_ref(&key), value);
            Ok(())
        }
    )+};
}

impl Serializer for Untyped<'_> {
    scalars!(emit_arguments &fmt::Arguments<'_>);
}

impl Serializer for Attributes<'_> {
    scalars!(emit_u8 u8, emit_u16 u16, emit_u32 u32, emit_u64 u64, emit_u128 u128);
    scalars!(emit_i8 i8, emit_i16 i16, emit_i32 i32, emit_i64 i64, emit_i128 i128);
    scalars!(emit_usize usize, emit_isize isize, emit_f32 f32, emit_f64 f64, emit_bool bool);
    scalars!(emit_str &str, emit_arguments &fmt::Arguments<'_>);

    fn emit_none(&mut self, key: Key) -> ::slog::Result {
        if !self.0.sends_types {
            return Untyped(self.0).emit_none(key);
        }
        self.0.add(AsRef::<str>::as_ref(&key), ());
        Ok(())
    }

    fn emit_bytes(&mut self, key: Key, bytes: &[u8], kind: ::slog::BytesKind) -> ::slog::Result {
        if !self.0.sends_types {
            return Untyped(self.0).emit_bytes(key, bytes, kind);
        }
        self.0.add(AsRef::<str>::as_ref(&key), Bytes(bytes));
        Ok(())
    }
}

fn severity(level: Level) -> Severity {
    match level {
        Level::Critical => Severity::Fatal,
        Level::Error => Severity::Error,
        Level::Warning => Severity::Warn,
        Level::Info => Severity::Info,
        Level::Debug => Severity::Debug,
        Level::Trace => Severity::Trace,
    }
}
