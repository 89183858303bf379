//! What the bindings for C, Java and Python use.
//!
//! Modules have the names of those in `src/`, without the folders that only group them.

pub mod checksum {
    pub use crate::primitives::checksum::crc32c;
}

pub mod client {
    pub use crate::client::ext::ClientExt;
    pub use crate::client::lifecycle::signals::update_stand_in;
    pub use crate::client::logger::adapter_api::{AdapterApi, Call};
    pub use crate::client::logger::lent_console::ConsoleLines;
    pub use crate::client::logger::options::RecordOptions;
    pub use crate::client::logger::wait_hook::set_wait_hook;
    pub use crate::client::shared_handle::SharedHandle;
    pub use crate::client::{Start, take_resumptions};
    pub use crate::config::lent_console::LentConsole;
    pub mod exit {
        pub use crate::client::lifecycle::exit::{defer, end_all};
    }
    pub mod level_rules {
        pub use crate::client::logger::level_rules::{
            Attachment, Form, Framework, Language, Logger, Recorder, Scope, Source, State,
            Structure, TreeRules, decide, wanted_for,
        };
    }
    pub mod levels {
        pub use crate::client::level_filters::{TABLE_ENTRIES, table, update_table};
        pub use crate::client::logger::frameworks::{Framework, PolledFramework, Reach};
        pub use crate::client::logger::levels::Thresholds;
        pub use crate::client::logger::route::Route;
    }
    pub mod site {
        pub use crate::client::logger::handle::Handle;
        pub use crate::client::logger::site_writer::Envelope;
        pub use crate::ring::cursor::{Cursor, PERMITS, Permit, VERSION};
    }
}

pub mod config {
    pub use crate::config::binding::{
        default_to_stderr, expect_margins, expect_sigsegv, lend_console, poll_warnings,
        prefer_direct_writes, set_local_zone, set_sharing_key, settings_of,
    };
    pub use crate::config::table::OPTIONS;
}

pub mod context {
    pub use crate::client::logger::context::binding::{
        encoded_bytes, exit, from_fields, into_token,
    };
}

pub mod names {
    pub use crate::primitives::names::is_refused;
}

pub mod record {
    pub use crate::outputs::local::Margins;
    pub use crate::record::Structured;
    pub use crate::record::alias::{is_span_id, is_trace_id};
    pub use crate::record::given_line::push_line;
    pub use crate::record::tag::{SiteTag, Tag};
    pub mod composed {
        pub use crate::record::site::composed::{Attribute, Composed, Part, RecurringText};
        pub use crate::record::width::{Padding, Width};
    }
    pub mod directives {
        pub use crate::record::directives::{DirectivesExt, Origin, Threshold};
    }
    pub mod redact {
        pub use crate::record::redact::{Names, remove_echoes};
    }
    pub mod site {
        pub use crate::record::site::{
            C_DOUBLES, Descriptor, Dialect, Kind, Location, Raw, SiteId, TYPED_LOCATION,
            VALUES_MAX, Values,
        };
    }
    pub mod value {
        pub use crate::record::value::{Fields, FieldsBuf, Kind, Value};
    }
}

pub mod ring {
    pub mod abandoned {
        pub use crate::ring::registry::abandoned::recover;
    }
}

pub mod slots {
    pub mod program {
        pub use crate::config::entry_point::set_entry_point;
    }
}

pub mod sys {
    pub mod allocator {
        pub use crate::sys::memory::allocator::Allocator;
    }
    pub mod atomic_arc {
        pub use crate::sys::sync::atomic_arc::AtomicArc;
    }
    pub mod cancel {
        pub use crate::sys::thread::cancel::hold_off;
    }
    pub mod fork {
        pub use crate::sys::process::fork::generation;
    }
    pub mod sanitizers {
        pub use crate::sys::memory::sanitizers::{call_host, exempt, exempt_block};
    }
    pub mod signal_stack {
        pub use crate::sys::signal::signal_stack::{with_room, with_room_to_wait};
    }
    pub mod signals {
        pub use crate::sys::signal::signals::block_all;
    }
    pub mod stack_canary {
        pub use crate::sys::signal::stack_canary::MarkedCell;
    }
    pub mod stderr {
        pub use crate::sys::fs::stderr::write_within;
    }
    pub mod thread_end {
        pub use crate::sys::thread::thread_end::{Purpose, call_at_end};
    }
    pub mod valgrind {
        pub use crate::sys::memory::valgrind::keep_reachable;
    }
}
