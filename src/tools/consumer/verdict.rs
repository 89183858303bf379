//! The last line of `logdrive verify` for the demo, which does not run the command.

use std::error::Error;
use std::ops::Range;

use crate::config::Config;
use crate::tools::consumer::receivers::Receivers;
use crate::tools::inspect::verification::findings::Findings;
use crate::tools::inspect::verification::verifier::{Request, Verifier};
use crate::tools::inspect::verification::{Period, summary};

/// Verifies the receivers at `url` for the period `times_ms` without waiting, and returns the line.
///
/// # Errors
/// When the URL is invalid, or the receivers cannot be read.
pub fn of_period(url: &str, times_ms: Range<i64>) -> Result<Option<String>, Box<dyn Error>> {
    let receivers = Receivers::new(&[Config::from_url(url)?.settings()?])?;
    let period = Period { since_ms: times_ms.start, until_ms: times_ms.end };

    let mut verifier = Verifier::new(Box::new(receivers), Request::default());
    verifier.read(period, period.until_ms, &mut |_read, _all| {})?;
    Ok(summary::line(&Findings::new(verifier.conclude()?, None)))
}
