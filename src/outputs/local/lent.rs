//! The lines of a console that a binding writes to a stream of its own language.

use crate::outputs::local::StoredBatch;
use crate::outputs::local::line::{Display, LineStyle, Renderer, allows_colour};
use crate::outputs::local::lines::Excerpt;
use crate::outputs::local::printer::Printer;
use crate::sys::sync::mutex::Mutex;

/// Renders the record of a log call without writing it.
pub(crate) struct CallRenderer {
    renderer: Renderer,
    printer: Printer,
}

impl CallRenderer {
    pub(crate) fn new(style: LineStyle, is_terminal: bool) -> Self {
        let display = Display { is_terminal, has_colour: is_terminal && allows_colour() };
        Self { renderer: Renderer::new(style, display), printer: Printer::default() }
    }

    /// Returns the line of the one record in `batch`, or `None` if that is unreadable.
    pub(crate) fn render(&mut self, batch: StoredBatch<'_>) -> Option<&[u8]> {
        let is_rendered = self.printer.render(&mut self.renderer, batch, 0..1, true);
        is_rendered.then(|| self.printer.rendered())
    }
}

/// Collects what the background threads would write to a standard stream, while calls wait for it.
/// Those calls' flushes bound its size.
#[derive(Default)]
pub(crate) struct Diversion(Mutex<Diverted>);

#[derive(Default)]
struct Diverted {
    waiting_calls: usize,
    lines: Vec<u8>,
}

impl Diversion {
    pub(crate) fn begin(&self) {
        self.0.lock().waiting_calls += 1;
    }

    /// Ends one [`Diversion::begin`], and returns the lines so far.
    pub(crate) fn end(&self) -> Vec<u8> {
        let mut diverted = self.0.lock();
        diverted.waiting_calls -= 1;
        std::mem::take(&mut diverted.lines)
    }

    /// Takes all of `excerpt` if a call is waiting, and returns whether it has.
    pub(super) fn try_divert(&self, excerpt: Excerpt<'_>) -> bool {
        let mut diverted = self.0.lock();
        let is_awaited = diverted.waiting_calls > 0;
        if is_awaited {
            diverted.lines.extend_from_slice(excerpt.bytes());
        }
        is_awaited
    }
}
