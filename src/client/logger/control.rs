//! The client's side of `logdrive level`: temporary overrides of its levels and its rate limit.

use crate::client::logger::{Logger, LoggerCore};
use crate::config::Config;
use crate::pipeline::control::{Controlled, Overrides};
use crate::primitives::ids::StreamId;
use crate::record::directives::Directives;
use crate::record::volume::parse_rate;
use crate::record::{Record, Severity};

impl Controlled for LoggerCore {
    fn apply(&self, overrides: &Overrides) -> bool {
        let configured = || parse_rate(&self.fork_chain.settings().client.site_rate_max);
        self.levels.set_rate_max(overrides.rate_max.or_else(configured).unwrap_or(0));
        self.levels.set_override(overrides.level.as_ref())
    }

    fn effective(&self) -> [String; 2] {
        let level = self.levels.directives().overridden_by(&self.levels.override_directives());
        let rate_max = self.levels.rate_max();
        [level.to_string(), if rate_max == 0 { "off".to_owned() } else { format!("{rate_max}/s") }]
    }

    fn dump(&self) -> bool {
        self.fork_chain
            .process()
            .iter()
            .for_each(|it| it.registry().arena().recorder().request_dump());
        self.levels.has_recorder()
    }

    fn log_change(&self, text: &str) -> bool {
        let Some(registry) = self.fork_chain.process().map(|process| process.registry()) else {
            return false;
        };
        let (severity, stream, ticks) =
            (Severity::Warn, StreamId(0), self.fork_chain.clock().ticks());
        let body = text.as_bytes();
        let record = Record { severity, stream, ticks, key: None, attributes: &[], body };
        // The caller retries this record, so a failure must not count as a refusal.
        let mut is_logged = false;
        let _same = (!registry.arena().is_closed()).then(|| {
            registry.with(|producer| {
                is_logged = producer.push(&record).is_ok();
                Ok(())
            })
        });
        is_logged
    }
}

#[cfg(feature = "log")]
impl Logger {
    /// Returns the rules and the default level of the `logdrive level` override, if there is one.
    /// This does not allocate.
    pub(in crate::client) fn override_parts(&self) -> Option<(&Directives, Option<Severity>)> {
        self.core.levels.override_parts()
    }
}

/// For bindings.
#[doc(hidden)]
impl Logger {
    /// Returns the level directives that the `logdrive level` command has set, which are empty if
    /// there are none. Background threads normally track the command's control file; if they are
    /// not running, this reads the file itself.
    pub fn level_override(&self) -> Directives {
        if !self.has_threads() {
            self.core.apply(&Overrides::current(self.core.fork_chain.settings()));
        }
        self.core.levels.override_directives()
    }

    /// Like [`Logger::level_override`], for a client that has not been started.
    pub fn level_override_for(config: &Config) -> Directives {
        config.settings().ok().and_then(|it| Overrides::current(&it).level).unwrap_or_default()
    }

    /// Starts the background threads, which otherwise start with the first record. They are needed
    /// to notice changes that the `logdrive level` command makes.
    pub fn start_threads(&self) {
        let arena = self.core.fork_chain.process().map(|process| process.registry().arena());
        if arena.is_none_or(|arena| !arena.has_rings() && !arena.is_closed()) {
            let _retried_by_the_next_record = self.offer(|_| Ok(()));
        }
    }

    fn has_threads(&self) -> bool {
        let pipeline = self.core.fork_chain.process().and_then(|process| process.pipeline());
        pipeline.is_some_and(|pipeline| pipeline.has_threads())
    }
}
