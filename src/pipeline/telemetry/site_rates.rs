//! Turns the cumulative counts of the call sites into current rates.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::primitives::sort;
use crate::record::site::label::{self, Label};
use crate::record::tag::SiteTag;
use crate::record::volume::SiteCount;

/// A rate covers between one and two of these periods.
const PERIOD: Duration = Duration::from_secs(2);
/// The number of sites that are listed for their rate, and of further ones for their total size.
const FASTEST_MAX: usize = 40;
const LARGEST_MAX: usize = 10;

/// What a call site has logged, and what it is logging now.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SiteActivity {
    pub(crate) count: SiteCount,
    pub(crate) suppressed: u64,
    /// The records per second.
    pub(crate) rate: f64,
    /// The suppressed calls per second.
    pub(crate) suppressed_rate: f64,
}

/// The numbers of records and of suppressed calls at one time, by site.
#[derive(Clone)]
struct Sample {
    at: Moment,
    counts: HashMap<u64, [u64; 2]>,
}

pub(crate) struct SiteRates {
    older: Sample,
    newer: Sample,
}

impl SiteRates {
    pub(crate) fn new(now: Moment) -> Self {
        let empty = Sample { at: now, counts: HashMap::new() };
        Self { older: empty.clone(), newer: empty }
    }

    /// Returns the busiest sites, those with the most calls per second first.
    pub(crate) fn update(
        &mut self,
        now: Moment,
        counts: Vec<SiteCount>,
        suppressed: &HashMap<SiteTag, u64>,
    ) -> Vec<SiteActivity> {
        let sites = merge(counts, suppressed);
        if now.since(self.newer.at) >= PERIOD {
            let counts =
                sites.iter().map(|(key, site)| (*key, [site.count.records, site.suppressed]));
            let newest = Sample { at: now, counts: counts.collect() };
            self.older = std::mem::replace(&mut self.newer, newest);
        }

        let seconds = now.since(self.older.at).as_secs_f64().max(1.0);
        let mut busiest = Vec::with_capacity(sites.len());
        for (key, mut site) in sites {
            let [records, suppressed] = self.older.counts.get(&key).copied().unwrap_or_default();
            site.rate = site.count.records.saturating_sub(records) as f64 / seconds;
            site.suppressed_rate = site.suppressed.saturating_sub(suppressed) as f64 / seconds;
            busiest.push(site);
        }

        // The sorts are stable, so the size decides between equal rates.
        sort::by_key(&mut busiest, |site| Reverse(site.count.bytes));
        sort::by(&mut busiest, |a, b| {
            (b.rate + b.suppressed_rate).total_cmp(&(a.rate + a.suppressed_rate))
        });
        if let Some(rest) = busiest.get_mut(FASTEST_MAX..) {
            sort::by_key(rest, |site| Reverse(site.count.bytes));
        }
        busiest.truncate(FASTEST_MAX + LARGEST_MAX);
        busiest
    }
}

/// Joins the entries of each site. A site can have several descriptors and tags.
fn merge(counts: Vec<SiteCount>, suppressed: &HashMap<SiteTag, u64>) -> HashMap<u64, SiteActivity> {
    let limited = suppressed
        .iter()
        .map(|(tag, calls)| (SiteCount::empty(&tag.label().unwrap_or_default()), *calls));

    let mut sites = HashMap::<u64, SiteActivity>::new();
    for (count, suppressed) in counts.into_iter().map(|count| (count, 0)).chain(limited) {
        let key = key_of(&count.label());
        match sites.get_mut(&key) {
            Some(site) => {
                site.count.records += count.records;
                site.count.bytes += count.bytes;
                site.suppressed += suppressed;
            }
            None => {
                let site = SiteActivity { count, suppressed, rate: 0.0, suppressed_rate: 0.0 };
                sites.insert(key, site);
            }
        }
    }
    sites
}

/// Several loggers may share one line, as in a wrapper function.
fn key_of(label: &Label<'_>) -> u64 {
    label::hash(label::hash(label.site_hash(), label.name()), label.template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_that_has_stopped_comes_after_one_that_is_suppressed() {
        let site = |template: &str, records| SiteCount {
            template: template.to_owned(),
            records,
            bytes: records,
            ..SiteCount::default()
        };
        let tag = SiteTag::of_label(&site("flood", 0).label());
        let mut rates = SiteRates::new(Moment(0));
        let mut busiest = Vec::new();
        for second in 1..=5 {
            let counts = vec![site("stopped", 100_000), site("flood", 10 * second)];
            busiest =
                rates.update(Moment(second * 1_000_000_000), counts, &[(tag, 90 * second)].into());
        }
        let describe = |it: &SiteActivity| {
            format!("{} {} {} {}", it.count.template, it.rate, it.suppressed_rate, it.suppressed)
        };
        assert_eq!(
            Vec::from_iter(busiest.iter().map(describe)),
            ["flood 10 90 450", "stopped 0 0 0"]
        );
    }
}
