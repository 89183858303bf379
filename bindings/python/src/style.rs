//! Decides how much of a handler's `emit` a record or call can skip.

use std::sync::{Arc, Mutex, PoisonError};

use pyo3::prelude::*;

use crate::format::Format;
use crate::obstacle::Obstacle;
use crate::originals::{Object, Originals};
use crate::statics::{self, intern};
use crate::watch::Scrutiny;

/// After this many changes, a handler keeps to its formatter, which is cheaper than translating it.
const TRANSLATIONS_MAX: usize = 64;

/// How a handler writes a record without a traceback.
pub(crate) enum Style<'py> {
    /// As its message and extras.
    Message,
    /// With a translated format.
    Line(Arc<Format>),
    /// In a way that only `Handler.emit` supports, for this reason.
    Emit(Obstacle<'py>),
}

impl Style<'_> {
    #[inline]
    pub(crate) fn format(&self) -> Option<&Format> {
        match self {
            Self::Line(format) => Some(format),
            Self::Message | Self::Emit(_) => None,
        }
    }
}

/// What a handler needs in order to skip `emit`.
pub(crate) struct FastPath {
    pub(crate) originals: Originals,
    /// Whether the handler has an option that only its `emit` supports.
    pub(crate) needs_emit: bool,
    writes_lines: bool,
    /// The lock is held only briefly and with the GIL.
    translated: Mutex<Translations>,
}

#[derive(Clone, Default)]
struct Translations {
    latest: Option<Arc<Format>>,
    count: usize,
}

impl FastPath {
    pub(crate) fn new(originals: Originals, needs_emit: bool, writes_lines: bool) -> Self {
        Self { originals, needs_emit, writes_lines, translated: Mutex::default() }
    }

    /// Fails if a replaced method would see the record. Filters are the caller's concern.
    #[inline]
    pub(crate) fn style<'py>(
        &self,
        handler: &Object<'py>,
        scrutiny: Scrutiny,
    ) -> Result<Style<'py>, Obstacle<'py>> {
        let formatter = handler.get(intern!(handler.py(), "formatter"))?;
        if !formatter.is_none() && !self.originals.is_formatter_class(&formatter) {
            return Err(Obstacle::Formatter);
        }
        self.originals.check_messages(handler)?;

        if self.needs_emit {
            return Ok(Style::Emit(Obstacle::HandlerOption));
        }
        if formatter.is_none() {
            return Ok(Style::Message);
        }
        Ok(match self.format(&handler.object, &formatter, scrutiny) {
            None => Style::Emit(Obstacle::Formatter),
            Some(format) if format.obstacle.is_none() => Style::Line(format),
            Some(format) => Style::Emit(Obstacle::Untranslated(format)),
        })
    }

    #[inline]
    fn format(
        &self,
        handler: &Bound<'_, PyAny>,
        formatter: &Bound<'_, PyAny>,
        scrutiny: Scrutiny,
    ) -> Option<Arc<Format>> {
        let Translations { latest, count } =
            self.translated.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match latest {
            Some(format) if format.watch.is_current(handler, formatter, scrutiny) => Some(format),
            _ if count < TRANSLATIONS_MAX => self.translate(handler, count + 1),
            _ => None,
        }
    }

    #[cold]
    fn translate(&self, handler: &Bound<'_, PyAny>, count: usize) -> Option<Arc<Format>> {
        let format = statics::import(handler.py(), "logdrive._base._upcalls")
            .and_then(|helpers| helpers.call_method1("Translation", (handler,)))
            .and_then(|translation| Format::new(&translation, self.writes_lines))
            .ok()
            .map(Arc::new);

        let mut translated = self.translated.lock().unwrap_or_else(PoisonError::into_inner);
        let before =
            std::mem::replace(&mut *translated, Translations { latest: format.clone(), count });
        // Dropped outside the lock, because that can run finalizers.
        drop(translated);
        drop(before);
        format
    }
}
