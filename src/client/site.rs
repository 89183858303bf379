//! Log calls with a call-site descriptor.
//!
//! The fast path writes a descriptor ID and raw values. If it declines, the call applies the level
//! directives and the rate limit, and adds its context. A slow path then prepares the thread's ring
//! or the arena's descriptor table if necessary. If formatting still cannot be deferred, the call
//! formats the record itself.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::client::logger::{Logger, Route};
use crate::primitives::error::Code;
use crate::primitives::ids::StreamId;
use crate::primitives::names::TEMPLATE_NAME;
use crate::record::context::InContext;
use crate::record::site::label::Label;
use crate::record::site::{self, Descriptor, Kind, Raw, SiteBody, SiteId, VALUES_MAX, Values};
use crate::record::statement::{Argument, POINT};
use crate::record::text::Text;
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::record::{Record, Severity, Structured};
use crate::ring::{Refusal, registry};

const KINDS_PER_WORD: usize = 16;
/// The maximum length in bytes of a string or binary argument that a log call formats on the
/// calling thread. It is at least the largest allowed `record.bytes_max`. A call with a longer
/// argument is refused, unless `record.truncate` is set.
const COPIED_BYTES_MAX: usize = 1 << 20;

/// The static state of one logging macro call: its descriptor (format string, argument names and
/// source location), and the cached ID under which that is registered.
///
/// An ID also fixes the argument types, so the cache serves only calls with the same types as the
/// first. Types can differ, because all instances of a generic function share its statics.
#[derive(Debug)]
#[repr(C)]
pub struct Site {
    id: AtomicU64,
    /// The types of the argument values that `id` was registered for, packed at four bits per
    /// value. Each word is written only once.
    kinds: [AtomicU64; VALUES_MAX.div_ceil(KINDS_PER_WORD)],
    pub(super) descriptor: Descriptor<'static>,
    pub(super) module: &'static str,
}

impl Site {
    /// Creates a call site, which registers itself on first use.
    pub const fn new(descriptor: Descriptor<'static>) -> Self {
        Self::in_module(descriptor, "")
    }

    /// Like [`Site::new`], with the module path that level directives match.
    pub const fn in_module(descriptor: Descriptor<'static>, module: &'static str) -> Self {
        Self { id: AtomicU64::new(0), kinds: [const { AtomicU64::new(0) }; _], descriptor, module }
    }

    #[inline(always)]
    pub(super) fn cached(&self, kinds: &[Kind]) -> Option<SiteId> {
        // Acquire: pairs with `register`.
        let id = SiteId::from_bits(self.id.load(Ordering::Acquire))?;
        let mut words = self.kinds.iter().zip(kinds.chunks(KINDS_PER_WORD));
        // Relaxed: published by the ID.
        words.all(|(word, kinds)| word.load(Ordering::Relaxed) == pack(kinds)).then_some(id)
    }

    /// Registers `descriptor` for arguments of the types `kinds`, and returns its ID, or `None` if
    /// it cannot be registered.
    ///
    /// The ID is cached if these are the first types that this call site has seen. The same `kinds`
    /// must therefore always come with the same `descriptor`.
    pub(super) fn register(&self, descriptor: &Descriptor<'_>, kinds: &[Kind]) -> Option<SiteId> {
        let id = descriptor.register_in_module(kinds, self.module.as_bytes())?;
        let is_first = self.kinds.iter().zip(kinds.chunks(KINDS_PER_WORD)).all(|(word, kinds)| {
            let set = |old| (old == 0 || old == pack(kinds)).then(|| pack(kinds));
            // Relaxed: published by the ID.
            word.fetch_update(Ordering::Relaxed, Ordering::Relaxed, set).is_ok()
        });
        if is_first {
            // Release: pairs with `cached`.
            self.id.store(id.to_bits(), Ordering::Release);
        }
        Some(id)
    }
}

#[inline(always)]
fn pack(kinds: &[Kind]) -> u64 {
    kinds.iter().fold(0, |word, kind| word << 4 | *kind as u64)
}

/// A handle for the fast path of a log call. It reaches the calling thread's ring with one
/// thread-local lookup and needs no [`Logger`].
///
/// The caller must check the severity with `Thresholds::is_direct`, or with `is_recorded` for the
/// flight recorder. The methods return `None` without logging if the call needs the slow path of a
/// `Logger`: for example if the thread has not logged to the stream before, has an open context
/// scope, or has no room in its ring.
#[derive(Clone, Copy, Debug)]
pub struct Shortcut {
    /// The key by which the client's ring is found among the thread's rings. Keys are never reused.
    /// The library assigns keys below 2^48, and a language binding may choose a higher one with
    /// `Logger::set_shortcut_key`.
    pub client: u64,
    /// The number of the stream.
    pub stream: u16,
}

impl Shortcut {
    /// Logs a plain message. Returns `None` without logging if the call needs the slow path.
    #[inline(always)]
    pub fn log(self, severity: Severity, text: &[u8]) -> Option<Result<(), Code>> {
        let (stream, attributes) = (StreamId(self.stream), &[]);
        let record = Record { severity, stream, ticks: 0, key: None, attributes, body: text };
        registry::push_record(self.client, record).map(outcome_of)
    }

    /// Logs a statement as the ID of its registered call site and its unformatted argument
    /// `values`. Returns `None` without logging if the call needs the slow path.
    #[inline(always)]
    pub fn log_registered(
        self,
        severity: Severity,
        id: SiteId,
        values: impl Values,
    ) -> Option<Result<(), Code>> {
        registry::push_site(self.client, StreamId(self.stream), severity, id, values)
            .map(outcome_of)
    }

    /// Like [`Shortcut::log_registered`], but also works while the thread has an open context
    /// scope, and adds the scope's attributes to the record.
    #[inline(always)]
    pub fn log_registered_in_scope(
        self,
        severity: Severity,
        id: SiteId,
        values: impl Values,
    ) -> Option<Result<(), Code>> {
        let head = (StreamId(self.stream), severity);
        let is_open = registry::scope::with_context(
            Fields::default(),
            false,
            #[inline(always)]
            |context| registry::push_site_in_context(self.client, head, context, id, values),
        );
        is_open.map(outcome_of)
    }
}

/// Converts the result of the fast path, which has published a record, to that of the log call.
/// `is_open` is `false` if the client was closed during the call, which yields `Closed`.
#[inline(always)]
pub(super) fn outcome_of(is_open: bool) -> Result<(), Code> {
    if is_open { Ok(()) } else { Err(Code::Closed) }
}

/// For macros and bindings. The caller checks the level.
#[doc(hidden)]
impl Logger {
    /// Logs the values of a Rust call site.
    #[inline(always)]
    pub fn log_site<const N: usize>(
        &self,
        severity: Severity,
        site: &Site,
        values: &[Argument<'_>; N],
    ) -> Result<(), Code> {
        let (mut kinds, mut raw) = ([Kind::Null; N], [Raw::Word(0); N]);
        for at in 0..N {
            let Some(split) = values[at].to_raw() else {
                return self.log_unregistered(severity, site, values);
            };
            (kinds[at], raw[at]) = split;
        }
        match site.cached(&kinds) {
            Some(id) => self.log_array(severity, id, &raw),
            None => self.log_uncached(severity, site, &{ kinds }, &raw),
        }
    }

    /// Calls `log_registered` with an array of values. This function is not inlined, so it is
    /// compiled once per `N` and not per call site.
    #[inline(never)]
    fn log_array<const N: usize>(
        &self,
        severity: Severity,
        id: SiteId,
        values: &[Raw<'_>; N],
    ) -> Result<(), Code> {
        self.log_registered(severity, id, values)
    }

    #[cold]
    fn log_uncached(
        &self,
        severity: Severity,
        site: &Site,
        kinds: &[Kind],
        values: &[Raw<'_>],
    ) -> Result<(), Code> {
        if let Some(id) = site.register(&site.descriptor, kinds) {
            return self.log_registered(severity, id, values);
        }
        let Some(route) = self.route_described(severity, site) else { return Ok(()) };
        self.expand_raw(route, &site.descriptor, kinds, values, POINT)
    }

    fn log_unregistered(
        &self,
        severity: Severity,
        site: &Site,
        values: &[Argument<'_>],
    ) -> Result<(), Code> {
        let Some(route) = self.route_described(severity, site) else { return Ok(()) };
        self.expand(route, &site.descriptor, values, POINT)
    }

    pub(super) fn route_described(&self, severity: Severity, site: &Site) -> Option<Route> {
        self.route(severity, &|| Label::of_descriptor(&site.descriptor, site.module.as_bytes()))
    }

    /// Logs a statement as the ID of its registered call site and its unformatted argument
    /// `values`. Tries the fast path first.
    #[inline(always)]
    pub fn log_registered(
        &self,
        severity: Severity,
        id: SiteId,
        values: &[Raw<'_>],
    ) -> Result<(), Code> {
        match self.shortcut(severity).and_then(|it| it.log_registered(severity, id, values)) {
            Some(outcome) => outcome,
            None => {
                std::hint::cold_path();
                self.log_registered_slowly(severity, id, values, POINT)
            }
        }
    }

    /// The slow path for a statement with a registered call site, for when
    /// [`Shortcut::log_registered`] has returned `None`. Applies the level directives and the rate
    /// limit, and adds the context attributes. `decimal_point` is the decimal separator for
    /// `printf` formats.
    #[inline(never)]
    pub fn log_registered_slowly(
        &self,
        severity: Severity,
        id: SiteId,
        values: impl Values,
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        let Some(route) = self.route_site(severity, id) else { return Ok(()) };
        self.push_site(route, id, values, decimal_point)
    }

    /// Logs the values of the registered call site `id` with the context of the logger and thread.
    /// The call has already passed the level directives and the rate limit.
    #[inline(always)]
    pub(super) fn push_site(
        &self,
        route: Route,
        id: SiteId,
        values: impl Values,
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        let (client, head) =
            (route.stream.key(self.shortcut_key()), (route.stream, route.severity));
        if decimal_point == POINT
            && let Some(is_open) = self.with_context(
                #[inline(always)]
                |context| registry::push_site_in_context(client, head, context, id, values),
            )
        {
            return outcome_of(is_open);
        }
        self.copy_and_push(route, id, values, decimal_point)
    }

    /// Copies `values` to an array and logs them on the slow path. The copy lets that path be
    /// compiled once, instead of once per `Values` type.
    #[cold]
    fn copy_and_push(
        &self,
        route: Route,
        id: SiteId,
        values: impl Values,
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        let mut copy = [Raw::Word(0); VALUES_MAX];
        let is_registered = id.encoded().is_some() && values.words().len() == id.count();
        let Some(raw) = copy.get_mut(..id.count()).filter(|_| is_registered) else {
            return self.refuse_as_invalid();
        };
        raw.iter_mut().zip(values.words()).for_each(|(place, word)| *place = Raw::Word(word));
        for at in id.variable() {
            let Some(bytes) = values.bytes(at) else { return self.refuse_as_invalid() };
            raw[at] = Raw::Bytes(bytes);
        }
        self.push_site_slowly(route, id, raw, decimal_point)
    }

    #[cold]
    fn push_site_slowly(
        &self,
        route: Route,
        id: SiteId,
        values: &[Raw<'_>],
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        if let Some(body) = SiteBody::new(id, values).filter(|_| decimal_point == POINT) {
            let mut is_pushed = true;
            self.in_context(|context| {
                let record = self.record(route, None, &[], InContext { context, body });
                self.offer_to(route.stream, true, |producer| {
                    is_pushed = producer.push_site(&record, id)?;
                    Ok(())
                })
            })?;
            if is_pushed {
                self.bind(route.stream);
                return Ok(());
            }
        }
        site::decode(id.encoded().unwrap_or_default(), |descriptor, kinds| {
            self.expand_raw(route, descriptor, kinds, values, decimal_point)
        })
        .unwrap_or_else(|| self.refuse_as_invalid())
    }

    fn expand_raw(
        &self,
        route: Route,
        descriptor: &Descriptor<'_>,
        kinds: &[Kind],
        values: &[Raw<'_>],
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        let (mut few, mut many) = ([Argument::Null; VALUES_MAX], Vec::new());
        let arguments = few.get_mut(..kinds.len()).unwrap_or_else(|| {
            many.resize(kinds.len(), Argument::Null);
            &mut many
        });
        for (at, (kind, word)) in kinds.iter().zip(values.words()).enumerate() {
            let Some(argument) = kind.argument(word, || values.bytes(at)) else {
                return self.refuse_as_invalid();
            };
            arguments[at] = argument;
        }
        self.expand(route, descriptor, arguments, decimal_point)
    }

    /// Formats the message of `descriptor` with `values` on the calling thread, and logs it. The
    /// descriptor is not registered as a call site.
    pub fn log_described(
        &self,
        severity: Severity,
        descriptor: &Descriptor<'_>,
        values: &[Argument<'_>],
    ) -> Result<(), Code> {
        self.log_localized(severity, descriptor, values, POINT)
    }

    /// Like [`Logger::log_described`], but `printf` formats write floating-point numbers with
    /// `decimal_point`, the decimal separator of the caller's locale.
    pub fn log_localized(
        &self,
        severity: Severity,
        descriptor: &Descriptor<'_>,
        values: &[Argument<'_>],
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        let route = self.route(severity, &|| Label::of_descriptor(descriptor, b""));
        route.map_or(Ok(()), |route| self.expand(route, descriptor, values, decimal_point))
    }

    /// Formats and logs a call that has already passed the level directives and the rate limit.
    pub(super) fn expand(
        &self,
        route: Route,
        descriptor: &Descriptor<'_>,
        values: &[Argument<'_>],
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        if !descriptor.is_valid(values.len()) {
            return self.refuse_as_invalid();
        }
        let is_huge = |value: &Argument<'_>| match value {
            Argument::Text(bytes) | Argument::Bytes(bytes) => bytes.len() > COPIED_BYTES_MAX,
            _ => false,
        };
        if values.iter().any(is_huge) && !self.truncates() {
            return self.refuse(Refusal::TooLarge);
        }
        let (mut text, mut fields) = (Text::default(), FieldsBuf::default());
        let Ok(message) = descriptor.write_message(values, decimal_point, &mut text) else {
            return self.refuse_as_invalid();
        };
        descriptor.write_location(self.sends_types(), &mut fields);
        for (at, name) in descriptor.attributes(self.sends_types()) {
            values[at].write_field(name, self.sends_types(), descriptor.flags, &mut fields);
        }
        let mut masked = None;
        if let Some(template) = descriptor.template() {
            // The batcher will not see the format, so named arguments are redacted here.
            masked = self.redacted_names().and_then(|it| it.mask_arguments(template, message));
            if self.sends_templates() {
                fields.push(TEMPLATE_NAME, Value::String(template));
            }
        }
        let text = masked.as_deref().unwrap_or(message);
        let body = Structured { fields: fields.fields(), time: None, text };
        self.push_routed(route, None, &[], body, false)
    }

    /// Counts a call with invalid arguments as a refused record, and returns its error.
    #[cold]
    pub fn refuse_as_invalid(&self) -> Result<(), Code> {
        self.refuse(Refusal::Invalid)
    }
}

#[cfg(test)]
#[cfg(not(any(loom, miri)))]
mod tests {
    use super::*;
    use crate::record::site::{Dialect, Location};
    use crate::{Client, Config};

    const LOGIN: Descriptor<'_> = Descriptor {
        dialect: Dialect::Rust,
        format: b"login with {secret}",
        arguments: 1,
        names: &["secret", "user"],
        location: Location::NONE,
        flags: 0,
    };

    fn open(options: &str) -> Client {
        Client::start(&Config::from_url(&format!("memory://?{options}")).unwrap()).unwrap()
    }

    #[test]
    fn registered_and_unregistered_calls_log_the_same_for_any_client_and_type() {
        static SITE: Site = Site::new(LOGIN);
        let options = [
            "format=text",
            "format=ecs&redact=secret",
            "redact=user,secret",
            "record.bytes_max=4KiB",
            "format=otel&record.truncate=true",
        ];
        let (clients, long) = (options.map(open), vec![b'x'; 300_000]);
        let texts = [5, 5000, 50_000, long.len()].map(|length| Argument::Text(&long[..length]));
        let others = [Argument::Signed(-1), Argument::Unsigned(u64::MAX), Argument::Other(&'x')];
        for value in texts.iter().chain(&others).chain(&texts) {
            for client in &clients {
                let values = [*value, Argument::Float(0.5)];
                let outcome = client.log_site(Severity::Info, &SITE, &values);
                let records = client.take_records();
                assert_eq!(records.len(), usize::from(outcome.is_ok()));
                assert_eq!(client.log_described(Severity::Info, &LOGIN, &values), outcome);
                assert_eq!(client.take_records(), records);
            }
        }
    }

    #[test]
    fn calls_stay_deferred_while_the_arena_is_backed_up() {
        let id = LOGIN.register(&[Kind::Signed, Kind::Text]).unwrap();
        let [long, short] = [&[b'x'; 4000][..], b""].map(|text| [Raw::Word(7), Raw::Bytes(text)]);
        let client = open("format=text&ring.bytes_max=16MiB");
        (0..1101).for_each(|_| client.log_registered(Severity::Info, id, &long).unwrap());
        let shortcut = client.shortcut(Severity::Info).unwrap();
        assert_eq!(shortcut.log_registered(Severity::Info, id, &short[..]), Some(Ok(())));
    }

    #[test]
    fn the_second_call_takes_the_fast_path_with_every_format() {
        let id = LOGIN.register(&[Kind::Signed, Kind::Text]).unwrap();
        let values = &[Raw::Word(7), Raw::Bytes(b"ada")][..];
        for client in ["format=text", "format=ecs", "format=otel"].map(open) {
            let fast =
                || client.shortcut(Severity::Info)?.log_registered(Severity::Info, id, values);
            assert_eq!(fast(), None);
            assert_eq!(client.log_registered(Severity::Info, id, values), Ok(()));
            assert_eq!(fast(), Some(Ok(())));
            assert_eq!(client.take_records()[1].text, "login with 7");
            let unknown = SiteId::from_bits(id.to_bits() ^ 1 << 25).unwrap();
            for (id, values) in [(unknown, values), (id, &values[..1]), (id, &[Raw::Word(1); 2])] {
                let outcome = client.log_registered(Severity::Info, id, values);
                assert_eq!(outcome, Err(Code::InvalidArgument));
            }
        }
    }
}
