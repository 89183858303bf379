//! What the `logdrive` command uses, by purpose. Each name here widens the boundary between the two
//! packages, so tests/tidy.rs limits their number.
//!
//! The list does not depend on a feature for the command. The linker drops what a program does not
//! use.

/// The IDs, ends and loss reports by which `verify` accounts for every record.
pub mod accounting {
    #[cfg(feature = "http")]
    pub use crate::outputs::documents::parse_id;
    pub use crate::primitives::end::{
        DISCOVERED, End, EndKind, TOPICS_HEADER, WATERMARK_INTERVAL, server_hashes,
    };
    pub use crate::primitives::ids::{
        BatchIdentity, Moment, PartId, SourceId, SourcePosition, StreamId, is_of_doctor,
    };
    pub use crate::primitives::loss::{Cause, DropReason, Loss};
    pub use crate::primitives::lost_total::LostTotal;
    pub use crate::primitives::marker::Marker;
    pub use crate::primitives::refused::Refused;
    pub mod loss {
        pub use crate::primitives::loss::{HEADER_BYTES, HEADER_NAME};
    }
    pub mod lost_total {
        pub use crate::primitives::lost_total::HEADER_NAME;
    }
    pub mod refused {
        pub use crate::primitives::refused::HEADER_NAME;
    }
}

/// Reading and rewriting batches.
pub mod batch {
    pub use crate::batch::builder::{Builder, Record};
    pub use crate::batch::codec::{Compressor, DecompressError};
    pub use crate::batch::decompressed::DecompressedBatch;
    pub use crate::batch::format::{
        CONTROL, HEADER_BYTES, Header, LENGTH_OVERHEAD_BYTES, LOG_APPEND_TIME, bind,
        set_base_offset, verify_crc,
    };
    pub use crate::batch::identity::{IDENTITY_NAME, identity};
    pub use crate::batch::origin::{ORIGIN_NAME, Origin};
    pub use crate::batch::part::Rewrite;
    pub use crate::batch::reader::{RecordError, RecordIter, RecordView};
    pub use crate::primitives::checksum::crc32c;
}

/// Logging through a client, and live control.
pub mod client {
    pub use crate::client::Start;
    pub use crate::client::ext::ClientExt;
    pub use crate::client::level_filters::{Address, FILE_PREFIX, ForeignPage};
    pub use crate::client::logger::adapter_api::{AdapterApi, Call};
    pub use crate::client::logger::frameworks::{Framework, Reach};
    pub use crate::client::logger::route::Route;
    pub use crate::client::logger::unfinished::UnfinishedRecords;
    pub use crate::pipeline::control::{DUMP, LEVEL, RATE_MAX};
    pub use crate::pipeline::shared::wait_rules::{EXTENDED_END, NETWORK_EXIT};
}

/// The settings of a subcommand's client, and the syntax of options.
pub mod config {
    pub use crate::config::behaviour::KnownOrigin;
    pub use crate::config::command::ConfigExt;
    pub use crate::config::destination::{Adopter, Destination, StoredUrl};
    pub use crate::config::environment::Variable;
    pub use crate::config::error::did_you_mean;
    pub use crate::config::mistakes::unexpanded_path;
    pub use crate::config::proxy_variables::ProxyVariables;
    pub use crate::config::settings::Settings;
    pub use crate::config::table::{ClientSettings, TransportSettings};
    pub use crate::config::tenant_key::KeyHash;
    pub use crate::config::url::{option_in_url, quote_pair};
    pub use crate::config::value::{parse_bytes, parse_duration};
    pub use crate::outputs::kafka::output::{KAFKA, RECEIVERS};
    pub use crate::outputs::local::rotation::names::log_globs;
    pub use crate::outputs::local::target::LocalTarget;
    pub use crate::outputs::syslog::SYSLOG;
    pub mod entry_point {
        pub use crate::config::entry_point::{locate, name};
    }
    pub mod file {
        pub use crate::config::file::{position, read_text};
    }
    pub mod quoting {
        pub use crate::config::quoting::value;
    }
    pub mod stored_url {
        pub use crate::config::stored_url::{missing_option, parse, withheld_values};
    }
    pub mod writer_settings {
        pub use crate::config::writer_settings::program;
    }
}

/// Connecting to a destination's servers as its sender does, for `doctor` and the readers.
pub mod connection {
    #[cfg(feature = "http")]
    pub use crate::outputs::transport::blocking::{Connection, TIMED_OUT};
    pub use crate::outputs::transport::host::{authority, parse_host};
    pub use crate::outputs::transport::poller::Poller;
    pub use crate::outputs::transport::resolver::NameKind;
    pub use crate::outputs::transport::socket::{Socket, SocketOptions};
    pub use crate::pipeline::credentials::CredentialReloader;
    pub use crate::pipeline::credentials::error::CredentialsError;
    pub use crate::pipeline::credentials::keyring::Keyring;
    pub mod discovery {
        pub use crate::outputs::transport::discovery::file::FileSource;
        pub use crate::outputs::transport::discovery::listing::Skipped;
        #[cfg(feature = "zookeeper")]
        pub use crate::outputs::transport::discovery::zookeeper::create_node;
        #[cfg(feature = "zookeeper")]
        pub use crate::outputs::transport::discovery::zookeeper::creation_time;
        pub use crate::outputs::transport::discovery::{HostSource, Hosts};
    }
    pub mod hosts {
        pub use crate::pipeline::sender::connections::hosts::Hosts;
    }
    pub mod private_file {
        pub use crate::outputs::transport::private_file::{Unreadable, read};
    }
    pub mod resolver {
        pub use crate::outputs::transport::resolver::look_up;
    }
    pub mod session {
        pub use crate::outputs::session::{
            Answer, ConnectionInfo, Event, Routing, Session, Topic, TopicState,
        };
    }
    pub mod tls {
        #[cfg(feature = "tls")]
        pub use crate::outputs::transport::tls::config::{Acceptor, Connector};
        #[cfg(feature = "tls")]
        pub use crate::outputs::transport::tls::explain::explain;
        pub use crate::outputs::transport::tls::{Files, TlsError, Verification};
    }
}

/// HTTP requests and responses.
#[cfg(feature = "http")]
pub mod http {
    pub use crate::outputs::api::{HttpApi, Paths};
    pub use crate::outputs::decoder::Decoder;
    pub use crate::outputs::http::head::Head;
    pub use crate::outputs::http::response::Response;
    pub use crate::outputs::http::status::Reply;
    pub use crate::pipeline::credentials::http::exchange;
    pub mod body {
        pub use crate::outputs::http::body::framed;
    }
    #[cfg(feature = "tls")]
    pub mod host {
        pub use crate::outputs::aws::host::service;
    }
}

/// The parts of Kafka's protocol that a consumer shares with the sender or the receiver.
pub mod kafka {
    pub use crate::outputs::kafka::errors::ErrorCode;
    pub use crate::outputs::kafka::wire::frame::FrameBuffer;
    pub use crate::outputs::kafka::wire::header::{ApiKey, RequestHeader};
    pub use crate::outputs::kafka::wire::reader::{Reader, WireError};
    pub use crate::outputs::kafka::wire::writer::Writer;
    pub mod api_versions {
        pub use crate::outputs::kafka::wire::api_versions::{ApiRange, Response};
    }
    pub mod evidence {
        pub use crate::outputs::kafka::wire::evidence::{
            Cursor, Damage, DamageKind, Request, Response,
        };
    }
    pub mod header {
        pub use crate::outputs::kafka::wire::header::{decode_correlation_id, skip_response_tags};
    }
    pub mod metadata {
        pub use crate::outputs::kafka::wire::metadata::{NO_TOPIC_ID, Request, Response};
    }
}

/// The attributes that carry OTLP's own fields from the sidecar to the output.
#[cfg(feature = "http")]
pub mod otlp {
    pub use crate::outputs::otlp::OTLP;
    pub mod relay {
        pub use crate::outputs::otlp::relay::{
            BODY_NAME, ID_NAME, LOG_RECORD, OBSERVED_TIME, RECORD_NAME, RESOURCE, RESOURCE_LOGS,
            RESOURCE_NAME, SCOPE, SCOPE_ATTRIBUTES_NAME, SCOPE_LOGS, SCOPE_NAME, Table, Wire,
        };
    }
}

/// Building, redacting and printing records.
pub mod record {
    pub use crate::record::directives::{DirectivesExt, Threshold};
    pub use crate::record::limits::Limits;
    pub use crate::record::redact::Names;
    pub use crate::record::redact::detect::Detectors;
    pub use crate::record::tag::Tag;
    pub use crate::record::text::Text;
    pub use crate::record::value::buffer::FieldsBuf;
    pub use crate::record::value::{DEPTH_MAX, FIELD_HEAD_BYTES, Fields, Kind, Value};
    pub use crate::record::{HEAD_BYTES, Record, RecordView, Structured};
    pub mod alias {
        pub use crate::record::alias::{FullNames, KNOWN, Known, Role, resolve};
    }
    pub mod cuts {
        pub use crate::record::redact::cuts::{REACH_BYTES, first_part_bytes, last_part_start};
    }
    pub mod json {
        pub use crate::record::json::schema::{EXCEPTION, Schema};
        pub use crate::record::json::string::{read_escape, write_string};
        pub use crate::record::json::unique_names::UniqueNames;
        pub use crate::record::json::{Keys, is_lossless, write_value};
    }
    pub mod layout {
        pub use crate::outputs::local::line::allows_colour;
        pub use crate::outputs::local::line::formatter::{Event, Formatter};
        pub use crate::outputs::local::line::layout::Layout;
    }
    pub mod line {
        pub use crate::record::line::{append, controls_terminal, plain, without_line_ending};
    }
    pub mod names {
        pub use crate::primitives::names::{
            ADDED_END_NAME, EXIT_ATTRIBUTE, FILE_NAME, HOST_NAME, LINE_NAME, RESERVED_PREFIX,
            RESOURCE_NAME, SENDER_RESOURCE_NAME, SERVICE_NAME, STYLE_HEADER, SYSLOG_HEADER,
            TYPED_NAME, TYPES_HEADER, is_plain, is_reserved,
        };
    }
}

/// Replaying dead letters, and the status of a receiver.
pub mod relay {
    #[cfg(feature = "receiver")]
    pub use crate::pipeline::relay::{Discarded, Incoming, IngestError, Relay};
    pub use crate::pipeline::sender::context::RejectionMode;
    pub use crate::pipeline::sender::dead_letters::{
        ACTIVE_SEGMENT, DEAD_LETTERS_DIR, REJECTED_HEADER,
    };
    #[cfg(feature = "receiver")]
    pub use crate::receiver::status::Status;
}

/// Reading a receiver's files.
pub mod segments {
    pub use crate::storage::segments::deleted::{Deleted, RecordRanges};
    pub use crate::storage::segments::ends::EndFiles;
    pub use crate::storage::segments::found::{Found, StoredBatch};
    pub use crate::storage::segments::piece::Piece;
    pub use crate::storage::segments::reader::SegmentReader;
    pub use crate::storage::segments::segment::CLOCK_SKEW_MAX;
    pub mod layout {
        pub use crate::storage::segments::layout::{
            LOCK_FILE, SegmentFile, TopicPartition, ahead_path, partitions, renamed_segments,
            segment_name, segments, torn_path, unless_deleted,
        };
    }
    pub mod snapshot {
        pub use crate::storage::inspect::snapshot::{ListedFile, measure, take};
    }
    pub mod source {
        pub use crate::storage::inspect::source::{SourceError, SourceFile, error_at, files};
    }
    pub mod survey {
        pub use crate::storage::inspect::survey::{
            LOSS_NAME, Loss, Owner, Run, SurveyError, WalkedRecord, loss, losses, lost_total,
            survey, uncompressed, visit, walk,
        };
    }
    pub mod uptime {
        pub use crate::storage::segments::uptime::{PAUSE_MS_MAX, read};
    }
}

/// Finding, inspecting and discarding the slots of other processes.
pub mod slots {
    pub use crate::pipeline::shared::prepare::{DISK_SPOOL_BYTES, Volume};
    pub use crate::storage::slots::SlotError;
    pub use crate::storage::slots::base::{Base, former_roots};
    pub use crate::storage::slots::environment::state_directory;
    pub use crate::storage::slots::erased::{Erased, erased_in, marked_roots};
    pub use crate::storage::slots::inventory::contents::Contents;
    pub use crate::storage::slots::inventory::foreign::{
        ForeignBacklog, find_foreign, find_unreadable, other_user,
    };
    pub use crate::storage::slots::inventory::found::{
        FoundSlot, Owner, Owners, find, find_by, search,
    };
    pub use crate::storage::slots::inventory::scan::Scan;
    pub use crate::storage::slots::place::{Place, default_ring_roots, may_have_rings_on_disk};
    pub use crate::storage::slots::roots::{default_root, root_above};
    pub use crate::storage::slots::slot::Slot;
    pub use crate::storage::slots::slot_dirs::SlotDirs;
    pub use crate::storage::slots::sources::SourcesDir;
    pub use crate::storage::slots::stats_file::{ENDED_DIR, ENDED_MAX, StatsFileReader};
    pub mod advice {
        pub use crate::pipeline::shared::advice::{
            drain, drain_from, lost_rings, lost_rings_sent_to, of_other_users, out_of_reach,
            rings_of_another_boot, to_deliver, to_deliver_as,
        };
    }
    pub mod claim {
        pub use crate::storage::slots::inventory::claim::{Claim, Claimant, claim, may_adopt};
    }
    pub mod control {
        pub use crate::storage::slots::control::{CONTROL_FILE, Request, encode, read};
    }
    pub mod discard {
        pub use crate::pipeline::recovery::discard::{drop_records, leave_reports, remove};
    }
    pub mod fallback {
        pub use crate::storage::slots::fallback::{find_in_default_root, roots_in};
    }
    pub mod pointers {
        pub use crate::storage::slots::pointers::{PARENT, Pointer, list, own_dir};
    }
    pub mod preview {
        pub use crate::pipeline::recovery::preview::for_each_batch;
    }
    pub mod spool {
        pub use crate::storage::inspect::spool::{
            Bound, PendingBatch, SpoolView, for_each_batch, read,
        };
    }
    pub mod survey {
        pub use crate::pipeline::recovery::survey::{
            at_open, claim_warning_of_other_user, warnings,
        };
    }
    pub mod volume {
        pub use crate::storage::slots::volume::{SEPARATE_LOCKS_ADVICE, missing_volume, risk};
    }
}

/// Feeding a client from other sources than its rings.
pub mod source {
    pub use crate::pipeline::batcher::source::end_reporter::EndReporter;
    pub use crate::pipeline::batcher::source::{RecordSource, Unread};
    pub use crate::ring::arena::streams::{Admission, StreamSet};
    pub use crate::ring::refusal::Refusal;
    pub use crate::ring::slice::{Limits, Slice};
}

/// Statistics, problems and their advice.
pub mod stats {
    pub use crate::stats::blocked::BlockedQueue;
    pub use crate::stats::counters::{Counter, Counters, OTHER_DESTINATION, add_count};
    pub use crate::stats::delivery::{Condition, FailureCause};
    pub use crate::stats::health::{FULL_PERCENT, records};
    pub use crate::stats::json::problems_to_json;
    pub use crate::stats::losses::{LossReason, Losses, Scope, sent_or_lost};
    pub use crate::stats::monitor::Monitor;
    pub use crate::stats::problem::{Problem, ProblemKind};
    pub use crate::stats::report::{Health, Notice};
    pub mod advice {
        pub use crate::stats::advice::{for_loss, for_refusal};
    }
}

/// The wrappers of system calls that both packages need.
pub mod sys {
    pub use crate::sys::fs::file_id::FileId;
    pub use crate::sys::fs::lock::SlotLock;
    pub use crate::sys::os::host_name;
    pub use crate::sys::sync::mutex::{Condvar, Mutex};
    pub mod descriptor {
        pub use crate::sys::fs::descriptor::{assume_no_application, wait_readable};
    }
    pub mod file {
        pub use crate::sys::fs::file::{
            FileSystem, FileSystemKind, check_creatable, create_private_directory, effective_user,
            open_private, remove_if_exists, sync_directory,
        };
    }
    pub mod os {
        pub use crate::sys::os::is_fault;
    }
    pub mod owner {
        pub use crate::sys::fs::owner::is_own;
    }
    pub mod process {
        pub use crate::sys::process::pid_in;
    }
    pub mod signals {
        pub use crate::sys::signal::signals::{
            SIGNAL_MAX, action_of, block_all, block_file_size_signal, current_mask,
        };
    }
    pub mod stderr {
        pub use crate::sys::fs::stderr::write_within;
    }
    pub mod stream {
        pub use crate::sys::fs::stream::{borrow, displace, standard, was_opened_in_place};
    }
    pub mod thread {
        pub use crate::sys::thread::start;
    }
}

/// Clocks, timestamps and time zones.
pub mod time {
    pub use crate::primitives::clock::{Clock, UtcMillis, UtcNanos, parse_rfc3339, unix_ms};
    pub use crate::primitives::zone::Zone;
    pub mod uptime {
        pub use crate::sys::time::uptime::{boot_id, boot_time, now};
    }
    pub mod zone {
        pub use crate::primitives::zone::local;
    }
}

/// Text for messages, and collections.
pub mod util {
    pub use crate::primitives::plural::counted;
    pub use crate::primitives::range_set::RangeSet;
    pub mod shell {
        pub use crate::primitives::shell::{flag, quoted};
    }
    pub mod sort {
        pub use crate::primitives::sort::{by, by_key, groups};
    }
}
