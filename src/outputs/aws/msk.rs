//! The OAUTHBEARER token of Amazon MSK. It is a presigned URL, which nobody requests.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use zeroize::Zeroizing;

use crate::outputs::aws::refusal::Refusal;
use crate::outputs::aws::signer::{ALGORITHM, Signer, sha256};
use crate::outputs::http::percent::escape;
use crate::outputs::sasl::Secret;

/// The name under which MSK takes signatures.
pub(crate) const SERVICE: &str = "kafka-cluster";
/// As in AWS's own signers.
const LIFETIME_SECONDS: u32 = 900;

/// Returns a token for one login.
pub(crate) fn token(signer: &Signer) -> Secret {
    let stamp = signer.stamp();
    let host = format!("kafka.{}.amazonaws.com", signer.scope.region);
    let credential = escape(signer.credential(&stamp).as_bytes());
    let session = Zeroizing::new(match &signer.keys.token {
        Some(token) => format!("&X-Amz-Security-Token={}", escape(token.expose())),
        None => String::new(),
    });

    // The parameters are in their canonical order.
    let query = Zeroizing::new(format!(
        "Action=kafka-cluster%3AConnect&X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={credential}\
         &X-Amz-Date={stamp}&X-Amz-Expires={LIFETIME_SECONDS}{}&X-Amz-SignedHeaders=host",
        *session
    ));

    let request = ["GET", "/", &query, &format!("host:{host}\n"), "host", &sha256(b"")];
    let signature = signer.sign(&stamp, request.map(str::as_bytes));

    // MSK requires a user agent, outside the signature.
    let url = Zeroizing::new(format!(
        "https://{host}/?{}&X-Amz-Signature={signature}&User-Agent=logdrive",
        *query
    ));
    Secret::new(Zeroizing::new(URL_SAFE_NO_PAD.encode(&*url).into_bytes()))
}

/// Returns the error for a login that a broker has refused with `reason`.
pub(crate) fn explain(reason: &str) -> String {
    let advice = Refusal::of_message(reason).unwrap_or(Refusal::Signature).advice();

    // The broker may go on to quote the token or its URL, which have the session token.
    let quotes =
        [&*URL_SAFE_NO_PAD.encode("https:"), "X-Amz-Security-Token"].map(|it| reason.find(it));
    let end = quotes.into_iter().flatten().min().unwrap_or(reason.len());
    format!("the broker refused the IAM login: {}; {advice}", &reason[..end])
}
