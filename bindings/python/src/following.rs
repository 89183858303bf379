//! The link through which `logdrive._levels` reads a client's temporary levels, and reports their
//! effect.

use std::sync::Arc;

use logdrive_core::internals::bindings::client::AdapterApi;
use logdrive_core::internals::bindings::client::levels::{Framework, PolledFramework, Reach};
use logdrive_core::internals::bindings::record::directives::Origin;
use pyo3::prelude::*;

/// While it exists, `logdrive level` waits for its report.
#[pyclass(frozen, module = "logdrive._native")]
pub(crate) struct Following {
    logger: logdrive_core::Logger,
    framework: Arc<PolledFramework>,
}

impl Following {
    pub(crate) fn new(logger: logdrive_core::Logger) -> Self {
        let framework = Arc::<PolledFramework>::default();
        let levels = AdapterApi::of(&logger).levels();
        levels.add_polled_framework(&(framework.clone() as Arc<dyn Framework>));
        Self { logger, framework }
    }
}

#[pymethods]
impl Following {
    /// Notes that `directives` are applied. `obstacle` says which filter still hides them.
    fn report(&self, directives: &str, obstacle: Option<String>) {
        let reach = obstacle.map_or(Reach::Complete, Reach::Hidden);
        self.framework.report(directives.parse().unwrap_or_default(), reach);
    }

    /// Notes that the process has a logger or source file of this name.
    fn note(&self, logger: &str, file: &str) {
        let levels = AdapterApi::of(&self.logger).levels();
        levels.note_origin(Origin { file: file.as_bytes(), ..Origin::logger(logger) });
    }
}
