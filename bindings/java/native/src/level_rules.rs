//! The native methods through which the core decides the levels of a framework's loggers.

use jni_sys::{JNIEnv, jboolean, jbyteArray, jclass, jint};
use logdrive::internals::bindings::client::level_rules;
use logdrive::internals::bindings::client::level_rules::{
    Framework, Language, Logger, Recorder, State, Structure, TreeRules,
};
use logdrive::internals::bindings::record::directives::Threshold;
use logdrive_bindings::guard;

use crate::arrays::Environment;
use crate::reports::Reply;

/// The unread part of an argument that is encoded like a [`Reply`].
struct Request<'a>(&'a [u8]);

impl<'a> Request<'a> {
    fn number(&mut self) -> Option<i32> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        i64::from_be_bytes(*bytes).try_into().ok()
    }

    fn string(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?.try_into().ok()?;
        self.0.split_off(..length)
    }

    fn logger(&mut self) -> Option<Logger<'a>> {
        let name = self.string()?;
        let parent = self.string()?;
        Some(Logger {
            name,
            parent: (self.number()? != 0).then_some(parent),
            own: self.number()?,
            is_changed: self.number()? != 0,
            state: if self.number()? != 0 { State::Overruled } else { State::Own },
            ..Logger::default()
        })
    }
}

fn rules_of(directives: &[u8]) -> TreeRules {
    TreeRules::new(Language::Java, String::from_utf8_lossy(directives).lines())
}

fn decide_all(mut request: Request<'_>) -> Option<Reply> {
    let rules = rules_of(request.string()?);
    let may_raise = request.number()? != 0;
    let is_new = request.number()? != 0;
    let mut scale = [0; 7];
    for level in &mut scale {
        *level = request.number()?;
    }

    let [.., off] = scale;
    let structure = Structure::Tree { rules: &rules, may_raise, is_new };
    let framework = Framework { scale, off, structure };

    let mut reply = Reply::default();
    while let Some(logger) = request.logger() {
        let decision = level_rules::decide(&framework, &logger);
        reply.long(decision.state as u64).long(decision.level.unwrap_or_default() as u64);
    }
    Some(reply)
}

/// Returns the logger name and level of each rule in `directives`, which has a line per client.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_levelRules(
    environment: *mut JNIEnv,
    _class: jclass,
    directives: jbyteArray,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let directives = unsafe { environment.bytes(directives) }.unwrap_or_default();
        let mut reply = Reply::default();
        for (name, level) in rules_of(&directives).loggers {
            reply.string(&name).string(level.name());
        }
        environment.new_bytes(&reply.0)
    })
}

/// Returns the state and level of each logger in the `request` of `LevelRules.decide`.
///
/// # Safety
/// Called by the JVM.
#[unsafe(no_mangle)]
pub unsafe extern "system" fn Java_io_logdrive_Native_decideLevels(
    environment: *mut JNIEnv,
    _class: jclass,
    request: jbyteArray,
) -> jbyteArray {
    guard::value(std::ptr::null_mut(), || {
        // SAFETY: promised by the caller.
        let environment = unsafe { Environment::new(environment) };
        // SAFETY: promised by the caller.
        let request = unsafe { environment.bytes(request) }.unwrap_or_default();
        environment.new_bytes(&decide_all(Request(&request)).unwrap_or_default().0)
    })
}

/// Returns whether a flight recorder of this `level` has its explicit form.
#[unsafe(no_mangle)]
pub extern "system" fn Java_io_logdrive_Native_isRecorderExplicit(
    _environment: *mut JNIEnv,
    _class: jclass,
    level: jint,
    client_level: jint,
    is_enabled: jboolean,
) -> jboolean {
    guard::value(false, || {
        let threshold = |number| Threshold::from_number(number as u8).unwrap_or(Threshold::OFF);
        let recorder = Recorder { level: threshold(level), client_level: threshold(client_level) };
        recorder.is_explicit(|| is_enabled)
    })
}
