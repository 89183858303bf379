//! Writes the calls that have a call-site descriptor, once they are routed.
//!
//! A call is written as a descriptor ID and raw values, after preparing the thread's ring or the
//! arena's descriptor table if necessary. If formatting still cannot be deferred, the call formats
//! the record itself.

use std::fmt;

use crate::client::logger::route::Route;
use crate::client::logger::shared::Caller;
use crate::client::logger::writer::RecordWriter;
use crate::client::site::outcome_of;
use crate::primitives::error::Code;
use crate::primitives::names::TEMPLATE_NAME;
use crate::record::Structured;
use crate::record::context::InContext;
use crate::record::site::{
    self, Descriptor, Dialect, Kind, Raw, SiteBody, SiteId, VALUES_MAX, Values,
};
use crate::record::statement::{Argument, POINT};
use crate::record::text::Text;
use crate::record::value::{FieldsBuf, Value};
use crate::ring::{Refusal, registry};

/// The size limit in bytes for one string or binary argument, when a log call formats its own
/// message. A call with a longer argument is refused before any formatting, unless
/// `record.truncate` is set. The limit is at least the largest allowed `record.bytes_max`.
const COPIED_BYTES_MAX: usize = 1 << 20;

/// Writes the statements of one logger, and defers their formatting if it can.
#[derive(Clone, Copy)]
pub(super) struct SiteWriter<'l> {
    pub(super) writer: &'l RecordWriter,
}

impl SiteWriter<'_> {
    /// Logs a call of the registered call site `id` whose first value is the already formatted
    /// message. This wrapper is never inlined, so that the code of [`SiteWriter::push_site`] is not
    /// duplicated in each caller.
    #[inline(never)]
    pub(super) fn push_formatted(
        self,
        route: Route,
        id: SiteId,
        values: &[Raw<'_>],
    ) -> Result<(), Code> {
        self.push_site(route, id, values, POINT)
    }

    /// Logs the unformatted argument `values` of the registered call site `id`, with the context
    /// attributes of the logger and thread. `route` holds the severity and stream of the call,
    /// which has passed the levels and the rate limit. `decimal_point` is the decimal separator for
    /// `printf` formats.
    #[inline(always)]
    pub(super) fn push_site(
        self,
        route: Route,
        id: SiteId,
        values: impl Values,
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        let (client, head) =
            (route.stream.key(self.writer.core.levels.key()), (route.stream, route.severity));
        if decimal_point == POINT
            && let Some(is_open) = self.writer.with_context(
                #[inline(always)]
                |context| registry::push_site_in_context(client, head, context, id, values),
            )
        {
            self.writer.core.finish_call(route);
            return outcome_of(is_open);
        }
        self.copy_and_push(route, id, values, decimal_point)
    }

    /// The fallback of `push_site`, with the same parameters: copies `values` to an array and logs
    /// them on the slow path. Thanks to the copy, the slow path need not be generic over the type
    /// of `values`, which reduces code size.
    #[cold]
    fn copy_and_push(
        self,
        route: Route,
        id: SiteId,
        values: impl Values,
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        let mut copy = [Raw::Word(0); VALUES_MAX];
        let is_registered = id.encoded().is_some() && values.words().len() == id.count();
        let Some(raw) = copy.get_mut(..id.count()).filter(|_| is_registered) else {
            return self.writer.refuse(Refusal::Invalid);
        };
        raw.iter_mut().zip(values.words()).for_each(|(place, word)| *place = Raw::Word(word));
        for at in id.variable() {
            let Some(bytes) = values.bytes(at) else { return self.writer.refuse(Refusal::Invalid) };
            raw[at] = Raw::Bytes(bytes);
        }
        self.push_site_slowly(route, id, raw, decimal_point)
    }

    #[cold]
    fn push_site_slowly(
        self,
        route: Route,
        id: SiteId,
        values: &[Raw<'_>],
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        if let Some(body) = SiteBody::new(id, values).filter(|_| decimal_point == POINT) {
            let mut is_pushed = true;
            self.writer.in_context(|context| {
                let record = self.writer.record(route, None, &[], InContext { context, body });
                self.writer.core.offer_to(route.stream, Caller::Application, true, |producer| {
                    is_pushed = producer.push_site(&record, id)?;
                    Ok(())
                })
            })?;
            if is_pushed {
                self.writer.core.bind(route.stream);
                self.writer.core.finish_call(route);
                return Ok(());
            }
        }
        site::decode(id.encoded().unwrap_or_default(), |descriptor, kinds| {
            self.expand_raw(route, descriptor, kinds, values, decimal_point)
        })
        .unwrap_or_else(|| self.writer.refuse(Refusal::Invalid))
    }

    /// Decodes the raw argument `values` according to their types in `kinds`. It then formats and
    /// logs the message with [`SiteWriter::expand`], which describes the other parameters.
    pub(super) fn expand_raw(
        self,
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
                return self.writer.refuse(Refusal::Invalid);
            };
            arguments[at] = argument;
        }
        self.expand(route, descriptor, arguments, decimal_point)
    }

    /// Formats `message` on the calling thread and logs it through [`SiteWriter::expand`]. The
    /// format string in `site` is not used for formatting. `values[0]` is a dummy, and the
    /// remaining values are the call's named arguments and attributes.
    pub(super) fn expand_formatted<const N: usize>(
        self,
        route: Route,
        site: &Descriptor<'_>,
        message: fmt::Arguments<'_>,
        values: [Argument<'_>; N],
    ) -> Result<(), Code> {
        let mut values = values;
        values[0] = Argument::Other(&message);
        with_message_descriptor(site, &values, |it| self.expand(route, it, &values, POINT))
    }

    /// Formats the message of `descriptor` with `values` on the calling thread, and logs it.
    /// `route` holds the severity and stream of the call, which has passed the levels and the rate
    /// limit. `decimal_point` is the decimal separator for `printf` formats.
    pub(super) fn expand(
        self,
        route: Route,
        descriptor: &Descriptor<'_>,
        values: &[Argument<'_>],
        decimal_point: &[u8],
    ) -> Result<(), Code> {
        if !descriptor.is_valid(values.len()) {
            return self.writer.refuse(Refusal::Invalid);
        }
        let is_huge = |value: &Argument<'_>| match value {
            Argument::Text(bytes) | Argument::Bytes(bytes) => bytes.len() > COPIED_BYTES_MAX,
            _ => false,
        };
        if values.iter().any(is_huge) && !self.writer.truncates() {
            return self.writer.refuse(Refusal::TooLarge);
        }
        let (mut text, mut fields) = (Text::default(), FieldsBuf::default());
        let Ok(message) = descriptor.write_message(values, decimal_point, &mut text) else {
            return self.writer.refuse(Refusal::Invalid);
        };
        descriptor.write_location(self.writer.core.sends_location, &mut fields);
        for (at, name) in descriptor.attributes(self.writer.core.sends_types) {
            values[at].write_field(
                name,
                self.writer.core.sends_types,
                descriptor.flags,
                &mut fields,
            );
        }
        let mut masked = None;
        if let Some(template) = descriptor.template() {
            // The batcher will not see the format, so named arguments are redacted here.
            masked = self
                .writer
                .core
                .redacted
                .as_ref()
                .and_then(|it| it.mask_arguments(template, message));
            if self.writer.core.sends_templates {
                fields.push(TEMPLATE_NAME, Value::String(template));
            }
        }
        let text = masked.as_deref().unwrap_or(message);
        let body = Structured { fields: fields.fields(), time: None, text };
        self.writer.push_routed(route, None, &[], body, Caller::Application)
    }
}

/// Calls `then` with a modified copy of the descriptor `site`, which says that the first value is
/// the complete message and needs no formatting.
///
/// The logging macros pass null for a named format argument that is not a number, boolean or
/// string. The copy omits the names of such arguments, so that they do not become attributes.
pub(super) fn with_message_descriptor<const N: usize, T>(
    site: &Descriptor<'_>,
    values: &[Argument<'_>; N],
    then: impl FnOnce(&Descriptor<'_>) -> T,
) -> T {
    let names: [&str; N] = std::array::from_fn(|at| match values[at] {
        Argument::Null if at < site.arguments => "",
        _ => site.names[at],
    });
    then(&Descriptor { dialect: Dialect::Message, names: &names, ..*site })
}

#[cfg(test)]
#[cfg(not(any(loom, miri)))]
mod tests {
    use super::*;
    use crate::client::site::Site;
    use crate::record::Severity;
    use crate::record::site::Location;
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
        let shortcut = client.writer.shortcut(Severity::Info).unwrap();
        assert_eq!(shortcut.log_registered(Severity::Info, id, &short[..]), Some(Ok(())));
    }

    #[test]
    fn the_second_call_takes_the_fast_path_with_every_format() {
        let id = LOGIN.register(&[Kind::Signed, Kind::Text]).unwrap();
        let values = &[Raw::Word(7), Raw::Bytes(b"ada")][..];
        for client in ["format=text", "format=ecs", "format=otel"].map(open) {
            let fast = || {
                client.writer.shortcut(Severity::Info)?.log_registered(Severity::Info, id, values)
            };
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
