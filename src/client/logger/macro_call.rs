//! The path of a Rust logging macro, from its call site to the calling thread's ring.

use crate::client::logger::Logger;
use crate::client::logger::handle::Handle;
use crate::client::logger::site_writer::Envelope;
use crate::client::site::Site;
use crate::primitives::error::Code;
use crate::record::Severity;
use crate::record::site::{Kind, Raw, SiteId};
use crate::record::statement::Argument;

#[doc(hidden)]
impl Logger {
    /// Logs one call of a Rust logging macro. `site` holds its format string and source location,
    /// and `values` its format arguments followed by its attribute values. Formatting is left to
    /// the batcher if possible.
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
                return self.log_site_slowly(severity, site, values);
            };
            (kinds[at], raw[at]) = split;
        }
        let Some(id) = site.cached(&kinds) else {
            return self.log_uncached(severity, site, &{ kinds }, &raw);
        };
        let mut words = [0; N];
        for at in 0..N {
            let Raw::Word(word) = raw[at] else { return self.log_array(severity, id, &raw) };
            words[at] = word;
        }
        self.log_words(severity, id, &words)
    }

    /// Like `log_array`, for values that all have a fixed size.
    #[inline(never)]
    fn log_words<const N: usize>(
        &self,
        severity: Severity,
        id: SiteId,
        words: &[u64; N],
    ) -> Result<(), Code> {
        if Handle(self.writer.key).log_registered(severity, id, words) {
            return Ok(());
        }
        self.log_registered(severity, id, &words.map(Raw::Word))
    }

    /// Writes the `values` of the registered call site `id`. It is never inlined, so that all call
    /// sites with `N` values share its code.
    #[inline(never)]
    fn log_array<const N: usize>(
        &self,
        severity: Severity,
        id: SiteId,
        values: &[Raw<'_>; N],
    ) -> Result<(), Code> {
        if Handle(self.writer.key).log_registered(severity, id, &values[..]) {
            return Ok(());
        }
        self.log_registered(severity, id, values)
    }

    /// Takes the raw values, so that the call site need not also keep its arguments in memory.
    #[cold]
    fn log_uncached(
        &self,
        severity: Severity,
        site: &Site,
        kinds: &[Kind],
        values: &[Raw<'_>],
    ) -> Result<(), Code> {
        let writer = self.site_writer(Envelope::default());
        if let Some(id) = site.register(&site.descriptor, kinds) {
            return writer.log_registered(severity, id, values);
        }
        let Some(route) = self.call_filter().route_described(severity, site) else { return Ok(()) };
        writer.expand_raw(route, &site.descriptor, kinds, values)
    }

    fn log_site_slowly(
        &self,
        severity: Severity,
        site: &Site,
        values: &[Argument<'_>],
    ) -> Result<(), Code> {
        let Some(route) = self.call_filter().route_described(severity, site) else { return Ok(()) };
        self.site_writer(Envelope::default()).expand(route, &site.descriptor, values)
    }
}
