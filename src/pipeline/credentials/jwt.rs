//! Reads the lifetime of a JSON Web Token (RFC 7519). Only the server checks its signature.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::Value;

/// Returns how much longer `token` is valid, or `None` if it does not say.
///
/// A helper may return a cached token, so the time of day counts. If that is outside the token's
/// period, our clock is probably wrong, and the token is taken to be new.
pub(super) fn lifetime(token: &[u8], wall_ms: i64) -> Option<Duration> {
    let claims = str::from_utf8(token).ok()?.split('.').nth(1)?;
    let claims = BASE64_URL_SAFE_NO_PAD.decode(claims.trim_end_matches('=')).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;

    let expiry = claims["exp"].as_f64()?;
    let since = |start: f64| Duration::try_from_secs_f64(expiry - start).ok();
    let remaining = since(wall_ms as f64 / 1000.0);
    let whole = claims["iat"].as_f64().and_then(since);
    remaining.into_iter().chain(whole).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lifetime_allows_for_cached_tokens_and_wrong_clocks() {
        for (claims, now, expected) in [
            (r#"{"iat":1000,"exp":4600}"#, 1_000, Some(3_600)),
            (r#"{"iat":1000,"exp":4600}"#, 4_000, Some(600)),
            (r#"{"iat":1000,"exp":4600}"#, 0, Some(3_600)),
            (r#"{"iat":1000,"exp":4600}"#, 9_000, Some(3_600)),
            (r#"{"exp":4.6e3}"#, 1_000, Some(3_600)),
            (r#"{"exp":4600}"#, 9_000, None),
            (r#"{"exp":1e300}"#, 0, None),
            ("[]", 0, None),
        ] {
            let token = format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(claims));
            let found = lifetime(token.as_bytes(), now * 1_000);
            assert_eq!(found, expected.map(Duration::from_secs), "{claims} at {now}");
        }
        assert_eq!(lifetime(b"opaque", 0), None);
    }
}
