//! The last hour of the metrics that the status page charts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;

use crate::shared::metrics::exposition::{Page, StoredSample};

/// The sampling interval.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);
/// The number of samples in an hour.
const SAMPLES_MAX: usize = 360;
/// The limit on chart lines. Further ones are not drawn.
const LINES_MAX: usize = 500;

/// Identifies a line in a chart: the metric name, and the label values joined by spaces.
pub(crate) type Key = (String, String);

/// A bounded time series for each chart line.
#[derive(Clone, Default)]
pub(crate) struct History {
    times: VecDeque<Moment>,
    /// One value per entry of `times`, or NaN if it is missing.
    lines: BTreeMap<Key, VecDeque<f64>>,
    /// A number for each client name or server address, which selects the colour of its lines in
    /// every chart. It stays the same while the history has any such line.
    numbers: BTreeMap<String, usize>,
}

impl History {
    /// Appends the values in `page` as the sample for the time `now`. `line_of` returns the name of
    /// the chart line that a value belongs to, or `None` if the value is not drawn. Values of the
    /// same metric and line are summed.
    pub(crate) fn add(
        &mut self,
        now: Moment,
        page: &Page,
        line_of: impl Fn(&str, &StoredSample) -> Option<String>,
    ) {
        let earlier = self.times.len();
        self.times.push_back(now);

        let values = page.families().iter();
        let values = values.flat_map(|family| family.values.iter().map(|one| (&family.name, one)));
        for (name, stored) in values {
            let Some(line) = line_of(name, stored) else { continue };
            let key = (name.clone(), line);
            if self.lines.len() >= LINES_MAX && !self.lines.contains_key(&key) {
                continue;
            }

            let line = self.lines.entry(key).or_default();
            match line.get_mut(earlier) {
                Some(sum) => *sum += stored.value,
                None => {
                    line.resize(earlier, f64::NAN);
                    line.push_back(stored.value);
                }
            }
        }

        let is_over = self.times.len() > SAMPLES_MAX;
        if is_over {
            self.times.pop_front();
        }
        for line in self.lines.values_mut() {
            line.resize(earlier + 1, f64::NAN);
            if is_over {
                line.pop_front();
            }
        }

        self.lines.retain(|_, line| line.iter().any(|value| !value.is_nan()));
        self.number_subjects();
    }

    fn number_subjects(&mut self) {
        let subjects: BTreeSet<&str> =
            self.lines.keys().filter_map(|(_, line)| subject(line)).collect();
        self.numbers.retain(|subject, _| subjects.contains(subject.as_str()));

        let used: BTreeSet<usize> = self.numbers.values().copied().collect();
        let mut free = (0..).filter(|number| !used.contains(number));
        for subject in subjects {
            self.numbers
                .entry(subject.to_owned())
                .or_insert_with(|| free.next().unwrap_or_default());
        }
    }

    /// Returns the number that selects the colour of `line`. All lines of the same client name or
    /// server address have the same number.
    pub(crate) fn number_of(&self, line: &str) -> Option<usize> {
        self.numbers.get(subject(line)?).copied()
    }

    /// Removes the newest sample if it is less than half a sampling interval old. The status page
    /// calls this before it adds a current sample, so that the two are not too close together.
    pub(crate) fn forget_newest(&mut self, now: Moment) {
        if self.times.pop_back_if(|at| now.since(*at) < INTERVAL / 2).is_some() {
            for line in self.lines.values_mut() {
                line.pop_back();
            }
        }
    }

    /// Returns the time of each sample.
    pub(crate) fn times(&self) -> &VecDeque<Moment> {
        &self.times
    }

    /// Returns the lines of the metric `name`.
    pub(crate) fn lines<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a VecDeque<f64>)> {
        let of_name = self.lines.range((name.to_owned(), String::new())..);
        let of_name = of_name.take_while(move |((one, _), _)| one == name);
        of_name.map(|((_, line), values)| (line.as_str(), values))
    }
}

/// Returns the first label value in the name of a chart line, such as a client name or server
/// address, or `None` if it is empty.
fn subject(line: &str) -> Option<&str> {
    line.split(' ').next().filter(|label| !label.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::metrics::exposition::Sample;

    #[test]
    fn samples_and_lines_older_than_an_hour_are_removed() {
        let mut history = History::default();
        for second in 0..SAMPLES_MAX as u64 + 2 {
            let mut page = Page::default();
            let sample = |name, value| Sample { labels: vec![("name", name)], value };
            let old = (second < 2).then(|| sample("old", 1.0));
            page.add("spool_bytes", old.into_iter().chain([sample("new", second as f64)]));
            page.add("spool_records", [sample("new", 1.0)]);
            let line_of = |name: &str, one: &StoredSample| {
                (name == "spool_bytes").then(|| one.labels[0].1.clone())
            };
            history.add(Moment(second), &page, line_of);
        }
        assert_eq!(history.times().front(), Some(&Moment(2)));
        let lines: Vec<_> = history.lines("spool_bytes").collect();
        assert_eq!(lines.len(), 1);
        assert_eq!((lines[0].0, lines[0].1.len(), lines[0].1[0]), ("new", SAMPLES_MAX, 2.0));
        assert_eq!(history.lines("spool_records").count(), 0);
    }
}
