//! One line chart as SVG, with axes and a legend.

use std::collections::VecDeque;

use jiff::{SignedDuration, Timestamp};
use logdrive::internals::cli::accounting::Moment;

use crate::shared::units;

const VIEW_BOX: &str = "0 0 480 175";
const LEFT: f64 = 48.0;
const RIGHT: f64 = 450.0;
const TOP: f64 = 10.0;
const BOTTOM: f64 = 150.0;
/// The shortest time span of a chart.
const SECONDS_MIN: f64 = 60.0;
/// The maximum number of grid intervals on each axis.
const INTERVALS_MAX: f64 = 5.0;
const TIME_STEPS: [u32; 6] = [15, 30, 60, 120, 300, 900];
/// Red and green are left out, because the page uses them for failing and healthy servers.
const COLOURS: [&str; 8] =
    ["#1b6ca8", "#d9a400", "#7b4fb5", "#4fb3e8", "#333333", "#8a6a4a", "#c9a0e8", "#999999"];
/// SVG dash patterns, which distinguish lines of the same colour within a chart.
const DASHES: [&str; 4] = ["none", "6 3", "2 2", "8 2 2 2"];

pub(super) struct Line {
    pub name: String,
    /// The line's value at each sample time, or NaN where it has none.
    pub values: Vec<f64>,
    /// The number shown in the legend: the latest value or, in a chart of events, their total.
    pub sum: f64,
    pub colour: usize,
}

/// Draws `lines` over `times`, the last of which is `now`.
pub(super) fn draw(
    title: &str,
    times: &VecDeque<Moment>,
    now: Timestamp,
    lines: &[Line],
) -> String {
    let (Some(first), Some(last), [_, ..]) = (times.front(), times.back(), lines) else {
        return format!("<section><h2>{title}</h2><p>None in this period.</p></section>");
    };

    let span = last.since(*first).as_secs_f64().max(SECONDS_MIN);
    let (step, intervals) =
        scale(lines.iter().flat_map(|line| &line.values).copied().fold(1.0, f64::max));
    let x = |age: f64| RIGHT - (RIGHT - LEFT) * age / span;
    let y = |value: f64| BOTTOM - (BOTTOM - TOP) * value / (step * f64::from(intervals));

    let mut svg = String::new();
    for value in (0..=intervals).map(|index| step * f64::from(index)) {
        let y = y(value);
        let label = units::count(value);
        svg += &format!(
            "<path d=\"M{LEFT} {y:.1}H{RIGHT}\"/>\
             <text x=\"{LEFT}\" y=\"{y:.1}\" dx=\"-6\" dy=\"4\" text-anchor=\"end\">{label}</text>"
        );
    }

    let tick = TIME_STEPS
        .into_iter()
        .find(|tick| f64::from(*tick) * INTERVALS_MAX >= span)
        .unwrap_or(span as u32);
    for age in (now.as_second() % i64::from(tick)..=span as i64).step_by(tick as usize) {
        let x = x(age as f64);
        let label = (now - SignedDuration::from_secs(age)).strftime("%T");
        svg += &format!(
            "<path d=\"M{x:.1} {TOP}V{BOTTOM}\"/>\
             <text x=\"{x:.1}\" y=\"{BOTTOM}\" dy=\"17\" text-anchor=\"middle\">{label}</text>"
        );
    }

    let mut legend = String::new();
    let mut uses = [0; COLOURS.len()];
    for line in lines {
        let colour = line.colour % COLOURS.len();
        let stroke = format!(
            "stroke=\"{}\" stroke-dasharray=\"{}\"",
            COLOURS[colour],
            DASHES[uses[colour] % DASHES.len()]
        );
        uses[colour] += 1;

        let points = times.iter().zip(&line.values).filter(|(_, value)| !value.is_nan());
        let points: String = points
            .map(|(at, value)| format!("{:.1},{:.1} ", x(last.since(*at).as_secs_f64()), y(*value)))
            .collect();
        svg += &format!("<polyline points=\"{points}\" {stroke}/>");

        let sum = if line.sum.is_nan() { "-".to_owned() } else { units::count(line.sum) };
        legend += &format!(
            "<tr><td><svg width=\"24\" height=\"10\"><polyline points=\"0,5 24,5\" {stroke}/></svg> \
             {}</td><td>{sum}</td></tr>",
            escaped(&line.name)
        );
    }

    format!(
        "<section><h2>{title}</h2><svg viewBox=\"{VIEW_BOX}\" role=\"img\" aria-label=\"{title}\">\
         {svg}</svg><table>{legend}</table></section>"
    )
}

/// Chooses the grid of the vertical axis. Returns a round step (1, 2 or 5 times a power of ten) and
/// the number of steps needed to reach `largest`.
fn scale(largest: f64) -> (f64, u32) {
    let least = (largest / INTERVALS_MAX).max(1.0);
    let power = 10_f64.powf(least.log10().floor());
    let step =
        [1.0, 2.0, 5.0].into_iter().find(|factor| factor * power >= least).unwrap_or(10.0) * power;
    (step, (largest / step).ceil() as u32)
}

/// Escapes `text` for HTML.
pub(super) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_axis_ends_at_a_round_value_above_the_data() {
        assert_eq!([1.0, 7.0, 2_600.0].map(super::scale), [(1.0, 1), (2.0, 4), (1_000.0, 3)]);
    }
}
