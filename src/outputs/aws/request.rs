//! Signs HTTP requests.
//!
//! OpenSearch Serverless requires `x-amz-content-sha256`, and refuses a signed `Content-Length`.
//! Of the other headers, only `Host` and AWS's own are signed, because proxies change the rest.

use zeroize::Zeroizing;

use crate::outputs::aws::signer::{ALGORITHM, Signer, sha256};
use crate::outputs::aws::{canonical, host};
use crate::outputs::sasl::Secret;
use crate::primitives::sort;

/// Signs the requests of one connection.
pub(crate) struct RequestSigner {
    signer: Signer,
    /// The constant headers that are signed, in canonical form.
    headers: Vec<(String, Secret)>,
}

impl RequestSigner {
    /// Takes the name of the `server`, and the `headers` that every request has.
    pub(crate) fn new(signer: &Signer, server: &str, headers: &[(&str, &[u8])]) -> Self {
        let mut signer = signer.clone();
        // A standby may be in another region.
        if !signer.scope.is_region_fixed
            && let Some(region) = host::region(server)
        {
            signer.scope.region = region;
        }

        let mut signed = Vec::new();
        for (name, value) in headers {
            let name = name.to_ascii_lowercase();
            if name == "host" || name.starts_with("x-amz") || name.starts_with("x-aws-") {
                let words = value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
                let value = Zeroizing::new(Vec::from_iter(words).join(&b' '));
                signed.push((name, Secret::new(value)));
            }
        }
        Self { signer, headers: signed }
    }

    /// Returns the signer's time in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        (self.signer.clock)()
    }

    /// Returns the header lines that sign a request.
    pub(crate) fn sign(&self, method: &str, target: &str, body: &[u8]) -> String {
        let stamp = self.signer.stamp();
        let hash = sha256(body);
        let mut headers =
            vec![("x-amz-date", stamp.as_bytes()), ("x-amz-content-sha256", hash.as_bytes())];
        headers.extend(self.headers.iter().map(|(name, value)| (name.as_str(), value.expose())));
        sort::ascending(&mut headers);

        let names = Vec::from_iter(headers.iter().map(|(name, _)| *name)).join(";");
        let lines = headers.iter().flat_map(|(name, value)| [name.as_bytes(), b":", value, b"\n"]);
        let lines = Zeroizing::new(Vec::from_iter(lines).concat());
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = canonical::path(path);
        let query = canonical::query(query);
        let request = [
            method.as_bytes(),
            path.as_bytes(),
            query.as_bytes(),
            &lines,
            names.as_bytes(),
            hash.as_bytes(),
        ];

        format!(
            "X-Amz-Date: {stamp}\r\nX-Amz-Content-Sha256: {hash}\r\n\
             Authorization: {ALGORITHM} Credential={}, SignedHeaders={names}, Signature={}\r\n",
            self.signer.credential(&stamp),
            self.signer.sign(&stamp, request)
        )
    }
}

/// Spells the query of `target` as it is signed, since servers differ in how they encode it again.
pub(crate) fn unambiguous(target: &str) -> String {
    match target.split_once('?') {
        Some((path, query)) => format!("{path}?{}", canonical::unsorted_query(query)),
        None => target.to_owned(),
    }
}
