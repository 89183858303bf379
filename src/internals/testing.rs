//! What tests, benchmarks and fuzz targets use besides the other two lists.
//!
//! Modules have the names of those in `src/`, without the folders that only group them.

pub mod batch {
    pub use crate::batch::{
        Builder, Codec, Compressor, HEADER_BYTES, Header, Record, RecordHeader, RecordIter,
        Validation, bind, decompress, identity, split, validate,
    };
}

pub mod clock {
    pub use crate::primitives::clock::{Clock, UtcMillis, parse_rfc3339};
}

pub mod config {
    pub use crate::config::option::OptionSpec;
    pub use crate::config::table::DESCRIPTIONS;
    pub use crate::config::value::{Accepts, Kind};
}

#[cfg(any(test, fuzzing))]
pub mod fuzz {
    #[cfg(feature = "http")]
    pub use crate::outputs::fuzz::http_response;
    #[cfg(feature = "http")]
    pub use crate::outputs::http::gzip::fuzz::round_trip as gzip_round_trip;
    pub use crate::record::directives::fuzz as level_directives;
    pub use crate::record::fuzz::format_string;
    #[cfg(feature = "http")]
    pub use crate::record::redact::fuzz::redaction;
}

pub mod ids {
    pub use crate::primitives::ids::{
        BatchIdentity, EndpointId, InstanceId, LaneId, Moment, StreamId,
    };
}

pub mod inspect {
    pub mod layout {
        pub use crate::storage::segments::layout::segments;
    }
    pub mod source {
        pub use crate::storage::inspect::source::{files, walk};
    }
    pub mod spool {
        pub use crate::storage::inspect::spool::read;
    }
    pub mod survey {
        pub use crate::storage::inspect::survey::{
            Owner, Survey, loss, losses, survey, uncompressed,
        };
    }
}

pub mod outputs {
    pub mod kafka {
        pub use crate::outputs::kafka::wire;
        #[cfg(feature = "receiver")]
        pub mod broker {
            pub use crate::outputs::kafka::broker::{
                Broker, Handled, PartitionReply, encode_produce_response,
            };
        }
        pub mod errors {
            pub use crate::outputs::kafka::errors::ErrorCode;
        }
        pub mod murmur2 {
            pub use crate::outputs::kafka::murmur2::partition_of;
        }
        pub mod server {
            pub use crate::outputs::kafka::server::{
                Request, SUPPORTED, api_versions_response, api_versions_unsupported,
            };
        }
    }
}

pub mod record {
    pub use crate::record::{Reader, Record, RecordView, Time};
}

pub mod ring {
    pub use crate::ring::{Arena, Consumer, Options, RingWriter, Slice};
    pub mod consumer {
        pub use crate::ring::consumer::Limits;
    }
}

pub mod segments {
    pub use crate::storage::segments::compress::{Outcome, compress};
    pub use crate::storage::segments::found::Found;
    pub use crate::storage::segments::uptime::UptimeWriter;
    pub mod layout {
        pub use crate::storage::segments::layout::{TopicPartition, segment_name};
    }
}

pub mod sender {
    pub use crate::pipeline::Sequence;
    pub mod load_balancer {
        pub use crate::pipeline::load_balancer::{
            Action, BatchReservation, Endpoint, LoadBalancer, Options,
        };
    }
}

pub mod spool {
    pub use crate::storage::spool::{
        Batch, Group, Options, Reader, Resolution, SpoolError, StoreKind, Sync, Writer, create,
        recover,
    };
    pub mod format {
        pub use crate::storage::spool::format::{
            Address, DATA_START, FRAME_WORDS_BYTES, FrameHeader, GroupHeader, committed_bytes,
            group_header_bytes,
        };
    }
    pub mod scan {
        pub use crate::storage::spool::scan::{Sections, TailScan, Trust, next_item};
    }
}

pub mod stats {
    pub use crate::stats::blocked::SenderSnapshot;
    pub use crate::stats::json::losses_to_json;
}

pub mod sys {
    pub mod faults {
        pub use crate::sys::faults::{Canary, Point};
    }
    pub mod file {
        pub use crate::sys::fs::file::{create_private_directory, effective_user};
    }
    pub mod mapping {
        pub use crate::sys::memory::mapping::Mapping;
    }
}

#[cfg(test)]
#[path = "../../tests/support/mutations.rs"]
mod mutations;

#[test]
fn harnesses_accept_truncated_and_mutated_seeds() {
    let seeds = |target| format!("{}/fuzz/seeds/{target}", env!("CARGO_MANIFEST_DIR"));
    mutations::replay(&seeds("format_string"), fuzz::format_string);
    mutations::replay(&seeds("http_response"), fuzz::http_response);
    mutations::replay(&seeds("level_directives"), fuzz::level_directives);
    mutations::replay(&seeds("redaction"), fuzz::redaction);
}
