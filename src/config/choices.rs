//! The options whose values are words: one enum each, with the spelling beside every variant.
//!
//! Knows nothing of what a stage does with the choice.

use std::time::Duration;

use crate::batch::Codec;
use crate::config::builder::OptionValue;
use crate::config::value::Kind;
use crate::config::value::Value;
use crate::config::value::is_word;
use crate::outputs::kafka::client::Acks;
use crate::record::Severity;
use crate::record::directives::Directives;
use crate::spool::Sync;

/// Gives the variants of an enum the words that select them.
macro_rules! words {
    ($name:ident { $($variant:ident = $word:literal $(| $alias:literal)?,)+ }) => {
        impl $name {
            /// The accepted words, in the order of the variants.
            pub const NAMES: &'static [&'static str] = &[$($word,)+];

            /// The word that selects the variant.
            pub const fn name(self) -> &'static str {
                match self { $($name::$variant => $word,)+ }
            }
        }

        impl OptionValue<$name> for $name {
            fn into_option_text(self) -> Option<String> {
                Some(self.name().to_owned())
            }
        }

        impl Value for $name {
            fn parse(text: &str, _: &Kind) -> Option<Self> {
                $(if is_word(text, $word) $(|| is_word(text, $alias))? {
                    return Some($name::$variant);
                })+
                None
            }

            fn by_name(&self) -> Option<&str> {
                Some(self.name())
            }
        }
    };
}

/// Makes the enum of an option, with its words.
macro_rules! choices {
    ($($(#[doc = $doc:literal])+ $name:ident {
        $($(#[doc = $variant_doc:literal])+ $variant:ident = $word:literal $(| $alias:literal)?,)+
    })+) => {$(
        $(#[doc = $doc])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $name {
            $($(#[doc = $variant_doc])+ $variant,)+
        }

        words! { $name { $($variant = $word $(| $alias)?,)+ } }
    )+};
}

choices! {
    /// When a process follows `logdrive level` (`control`).
    Control {
        /// From its first record, which starts the background threads.
        Lazy = "lazy",
        /// From opening, which then starts the background threads.
        Eager = "eager",
        /// Never.
        Off = "off" | "false",
    }

    /// What the value of a Kafka record holds (`format`).
    Format {
        /// The text as the application gave it; severity and attributes are record headers.
        Text = "text",
        /// One JSON object with time, severity, message and attributes.
        Json = "json",
        /// One JSON object with typed values and the names of OpenTelemetry.
        Otel = "otel",
        /// One JSON object with typed values and the names of the Elastic Common Schema.
        Ecs = "ecs",
    }
    /// Resolution of the time that travels with a record (`timestamps`).
    Timestamps {
        /// Milliseconds, in Kafka's own timestamp field.
        Milliseconds = "ms",
        /// Milliseconds there, and nanoseconds in a record header.
        Nanoseconds = "ns",
    }
    /// What tells the records of one statement from all others (`template`).
    Template {
        /// Nothing.
        None = "none",
        /// 16 hexadecimal digits that stand for the format.
        Id = "id",
        /// The format.
        Text = "text",
    }
    /// Where records are shown beside their way to the receivers (`console`).
    Console {
        /// Nowhere.
        None = "none" | "false",
        /// As lines on standard error.
        Stderr = "stderr" | "true",
    }
    /// What a log call does when the arena is full (`ring.full`).
    RingFull {
        /// Returns at once; the record is counted as refused.
        Refuse = "refuse",
        /// Waits for room, at most `ring.full_deadline`.
        Block = "block",
    }
    /// What gives way when the spool has reached its quota (`spool.full`).
    SpoolFull {
        /// The oldest stored batches, counted as dropped.
        DropOldest = "drop_oldest",
        /// What is not accepted yet: the rings fill and refuse.
        DropNewest = "drop_newest",
        /// Nothing; the same as `drop_newest`, named for its use with `ring.full=block`.
        Block = "block",
    }
    /// What of the spool goes first (`spool.order`).
    SpoolOrder {
        /// The oldest.
        Strict = "strict",
        /// What was logged lately; what has waited gets its share beside it.
        FreshFirst = "fresh_first",
    }
    /// How segment files are written (`spool.store`).
    SpoolStore {
        /// As the file system allows.
        Auto = "auto",
        /// Through a mapping.
        Mmap = "mmap",
        /// By `pwrite`.
        File = "file",
    }
    /// How we prove who we are (`sasl.mechanism`), in Kafka's spelling.
    SaslMechanism {
        /// Not at all.
        None = "none",
        /// User and password.
        Plain = "PLAIN",
        /// A proof of the password with SHA-256.
        ScramSha256 = "SCRAM-SHA-256",
        /// A proof of the password with SHA-512.
        ScramSha512 = "SCRAM-SHA-512",
        /// A token that somebody else issued.
        OauthBearer = "OAUTHBEARER",
    }
    /// Who says where the receivers are (`discovery`).
    Discovery {
        /// The URL: its hosts are the receivers, or a cluster's bootstrap servers.
        Hosts = "hosts",
        /// DNS: the URL's hosts are names whose SRV records list them.
        Srv = "srv",
        /// The file `discovery.file`; until it can be read, the URL's hosts.
        File = "file",
        /// ZooKeeper: the URL's hosts are its servers, `discovery.path` the node of the receivers.
        ZooKeeper = "zookeeper",
    }
}

// Whose word an acknowledgement is (`acks`).
words! {
    Acks {
        All = "all" | "-1",
        Leader = "leader" | "1",
        None = "none" | "0",
    }
}

/// How batches are compressed (`codec`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// All by this codec.
    Always(Codec),
    /// By LZ4, except while records wait for the processor and the network waits for records.
    Auto,
}

impl Compression {
    const AUTO: &'static str = "auto";
    /// The accepted words.
    pub(super) const NAMES: [&'static str; Codec::NAMES.len() + 1] = {
        let [none, gzip, snappy, lz4, zstd] = Codec::NAMES;
        [none, gzip, snappy, lz4, zstd, Self::AUTO]
    };

    /// The codec of batches that are compressed.
    pub(super) const fn codec(self) -> Codec {
        match self {
            Compression::Always(codec) => codec,
            Compression::Auto => Codec::Lz4,
        }
    }
}

impl Value for Compression {
    fn parse(text: &str, _: &Kind) -> Option<Self> {
        if is_word(text, Self::AUTO) {
            return Some(Compression::Auto);
        }
        let codec = Codec::ALL.into_iter().find(|codec| is_word(text, codec.name()));
        codec.map(Compression::Always)
    }
}

impl Value for Severity {
    fn parse(text: &str, _: &Kind) -> Option<Self> {
        // An error triggers the flight recorder, so it cannot be recorded.
        text.trim().parse().ok().filter(|severity| *severity < Severity::Error)
    }

    fn is_unset(text: &str) -> bool {
        text.is_empty() || is_word(text, "off")
    }
}

impl Value for Directives {
    fn parse(text: &str, _: &Kind) -> Option<Self> {
        Some(Self::from(Severity::Trace).overridden_by(&text.parse().ok()?))
    }

    fn explain(text: &str) -> Option<String> {
        // The accepted values already explain a single word.
        text.parse::<Self>().err().filter(|_| text.contains([',', '='])).map(|it| it.to_string())
    }
}

/// The words of a [`Sync`] beside a duration (`spool.sync`).
pub(super) const SYNCS: &[&str] = &["none", "batch"];

impl Value for Sync {
    fn parse(text: &str, kind: &Kind) -> Option<Self> {
        match SYNCS.iter().position(|name| is_word(text, name)) {
            Some(0) => Some(Sync::None),
            Some(_) => Some(Sync::Batch),
            None => Duration::parse(text, kind).map(Sync::Interval),
        }
    }
}
