//! Lets the C++ headers ask the core for each level, so that a program has none of the rules.

use std::ffi::c_char;
use std::time::Duration;

use logdrive_bindings::guard;
use logdrive_core::Code;
use logdrive_core::config::Directives;
use logdrive_core::internals::bindings::client::level_rules;
use logdrive_core::internals::bindings::client::level_rules::{
    Attachment, Form, Framework, Logger, Recorder, Scope, Source, State, Structure,
};
use logdrive_core::internals::bindings::record::directives::Threshold;
use logdrive_core::internals::bindings::sys::sanitizers;

use crate::arguments;
use crate::frameworks::{Rules, Wanted};

/// The values of `form`, `scope`, `attachment` and `state`, in the order of their numbers.
const FORMS: [Form; 3] = [Form::Undecided(None), Form::Explicit, Form::Automatic];
const SCOPES: [Scope; 3] = [Scope::Logger, Scope::Global, Scope::Verbosity];
const ATTACHMENTS: [Attachment; 3] = [Attachment::No, Attachment::Perhaps, Attachment::Yes];
const STATES: [State; 4] = [State::Own, State::Temporary, State::Recorded, State::Overruled];

/// The form of the flight recorder in one framework. It starts as zeros.
#[repr(C)]
pub struct RecorderForm {
    /// In and out: 0 while it is undecided, 1 for the explicit form and 2 for the automatic one.
    pub form: u8,
    /// Whether the application has itself enabled the recorder's calls.
    pub is_enabled: u8,
    /// Whether there is a level to lower for the recorder.
    pub is_needed: u8,
    /// The time of a monotonic clock.
    pub now_ns: u64,
    /// For the library.
    pub needed_since_ns: u64,
}

/// One level of a framework, in the framework's numbers. A lower one is more verbose.
#[repr(C)]
pub struct FrameworkLevel {
    /// The logger's name, or NULL.
    pub name: *const c_char,
    /// Its length in bytes.
    pub name_length: usize,
    /// The level that passes each severity, and then the lowest that turns a logger off.
    pub scale: [i32; 7],
    /// In and out: the application's level.
    pub own: i32,
    /// In and out: the level that the temporary rules want, or INT32_MAX.
    pub temporary: i32,
    /// The lowest level of the logger's other sinks, or INT32_MIN if that is unknown.
    pub lowest_other: i32,
    /// For a new logger, the application's level of one that was lowered to `own`, or INT32_MIN.
    pub source: i32,
    /// Out: the level to set.
    pub level: i32,
    /// What it governs: 0 a logger, 1 all calls, 2 Abseil's VLOG.
    pub scope: u8,
    /// Whether the logger has a sink of logdrive: 0 no, 1 perhaps, 2 yes.
    pub attachment: u8,
    /// In and out: 0 the application's, 1 temporary, 2 lowered for the recorder, 3 overruled.
    pub state: u8,
    /// Whether the application has set the level since it was lowered.
    pub is_changed: u8,
    /// Whether `source` is that of the default logger.
    pub is_source_default: u8,
    /// Out: whether the recorder misses the logger, because its other sinks would get the calls.
    pub is_skipped: u8,
}

/// Decides a framework's `level`. If that is NULL, decides the form in `recorder` instead.
///
/// # Safety
/// `wanted` is the argument of the running callback, a copy of it, or has no `rules`. The other
/// pointers are valid.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_decide_level(
    wanted: *const Wanted,
    recorder: *mut RecorderForm,
    level: *mut FrameworkLevel,
) -> i32 {
    guard::code(|| {
        let _exempt = sanitizers::exempt();
        // SAFETY: promised by the caller.
        let wanted = unsafe { wanted.as_ref() }.ok_or(Code::InvalidArgument)?;
        // SAFETY: promised by the caller.
        let stored = unsafe { recorder.as_mut() }.ok_or(Code::InvalidArgument)?;
        let recorder = Recorder {
            level: threshold(wanted.recorder_severity)?,
            client_level: threshold(wanted.own_severity)?,
        };

        // SAFETY: promised by the caller.
        let Some(level) = (unsafe { level.as_mut() }) else { return stored.update(recorder) };

        // SAFETY: promised by the caller.
        let name = unsafe { arguments::bytes(level.name, level.name_length) }?;
        let logger = level.logger(name)?;
        let scope = variant(&SCOPES, level.scope)?;

        // SAFETY: the pointer is null, or `Host::call` has set it for the running callback.
        let rules = unsafe { wanted.rules.cast::<Rules<'_>>().as_ref() };
        if let (Some(rules), Scope::Logger) = (rules, scope)
            && logger.attachment != Attachment::No
        {
            rules.note_logger(name);
        }

        let none = Directives::default();
        let directives = rules.map_or(&none, |rules| rules.directives);
        let form = variant(&FORMS, stored.form)?;
        level.decide(Structure::Flat { directives, scope, recorder, form }, &logger);
        Ok(())
    })
}

impl RecorderForm {
    fn update(&mut self, recorder: Recorder) -> Result<(), Code> {
        let mut previous = variant(&FORMS, self.form)?;
        if self.form == 0 && self.needed_since_ns != 0 {
            previous = Form::Undecided(Some(Duration::from_nanos(self.needed_since_ns)));
        }

        let now = Duration::from_nanos(self.now_ns);
        match recorder.form(previous, self.is_enabled != 0, self.is_needed != 0, now) {
            Form::Undecided(since) => {
                self.needed_since_ns = since.unwrap_or_default().as_nanos() as u64;
            }
            Form::Explicit => self.form = 1,
            Form::Automatic => self.form = 2,
        }
        Ok(())
    }
}

impl FrameworkLevel {
    fn logger<'a>(&self, name: &'a [u8]) -> Result<Logger<'a>, Code> {
        let source = Source { own: self.source, is_default: self.is_source_default != 0 };
        Ok(Logger {
            name,
            own: self.own,
            parent: None,
            is_changed: self.is_changed != 0,
            state: variant(&STATES, self.state)?,
            temporary: (self.temporary != i32::MAX).then_some(self.temporary),
            attachment: variant(&ATTACHMENTS, self.attachment)?,
            lowest_other: (self.lowest_other != i32::MIN).then_some(self.lowest_other),
            source: (self.source != i32::MIN).then_some(source),
        })
    }

    fn decide(&mut self, structure: Structure<'_>, logger: &Logger<'_>) {
        let [.., off] = self.scale;
        let decision =
            level_rules::decide(&Framework { scale: self.scale, off, structure }, logger);

        self.own = decision.own;
        self.temporary = decision.temporary.unwrap_or(i32::MAX);
        self.level = decision.level.unwrap_or(decision.own);
        self.state = decision.state as u8;
        self.is_skipped = decision.is_skipped.into();
    }
}

fn variant<T: Copy>(variants: &[T], number: u8) -> Result<T, Code> {
    variants.get(usize::from(number)).copied().ok_or(Code::InvalidArgument)
}

fn threshold(severity: i32) -> Result<Threshold, Code> {
    u8::try_from(severity).ok().and_then(Threshold::from_number).ok_or(Code::InvalidArgument)
}
