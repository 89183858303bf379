//! Counts and durations as people read them.

const STEPS: [(f64, &str); 4] = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];

/// Formats a count with about three significant digits: 9999, 12.3k, 4.56M.
pub(crate) fn count(value: f64) -> String {
    if value < 9.95 && value.fract() > 0.0 {
        return format!("{value:.1}");
    }
    if value < 9_999.5 {
        return format!("{value:.0}");
    }

    let (size, unit) = STEPS.into_iter().find(|(size, _)| value >= *size).unwrap_or((1.0, ""));
    let value = value / size;
    let decimals = match value {
        ..9.995 => 2,
        ..99.95 => 1,
        _ => 0,
    };
    format!("{value:.decimals$}{unit}")
}

/// Formats seconds as a duration: 45 s, 12 min, 3 h, 2 d.
pub(crate) fn seconds(value: f64) -> String {
    match value {
        ..120.0 => format!("{value:.0} s"),
        ..7_200.0 => format!("{:.0} min", value / 60.0),
        ..172_800.0 => format!("{:.0} h", value / 3_600.0),
        _longer => format!("{:.0} d", value / 86_400.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stay_short() {
        let counts =
            [0.0, 0.25, 12.4, 9_999.0, 10_000.0, 12_345.0, 123_456.0, 4_560_000.0, 9.99e12];
        let texts = ["0", "0.2", "12", "9999", "10.0k", "12.3k", "123k", "4.56M", "9.99T"];
        assert_eq!(counts.map(count), texts);
        let times = [0.2, 119.0, 600.0, 10_800.0, 259_200.0].map(seconds);
        assert_eq!(times, ["0 s", "119 s", "10 min", "3 h", "3 d"]);
    }
}
