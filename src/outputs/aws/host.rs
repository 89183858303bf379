//! Reads the region and the service from the host name of an AWS endpoint.

const DOMAINS: [&str; 6] = [
    ".amazonaws.com",
    ".amazonaws.com.cn",
    ".amazonaws.eu",
    ".amazonwebservices.com.cn",
    ".api.aws",
    ".on.aws",
];

/// Returns the region in `host`, if it is one of AWS's names.
pub(crate) fn region(host: &str) -> Option<String> {
    last_labels(host).into_iter().find(|label| is_region(label))
}

/// Returns the name under which the HTTP service at `host` takes signatures, if it is known.
pub fn service(host: &str) -> Option<&'static str> {
    last_labels(host).iter().find_map(|label| match label.trim_end_matches("-fips") {
        "es" | "aos" => Some("es"),
        "aoss" => Some("aoss"),
        "osis" => Some("osis"),
        "logs" => Some("logs"),
        _ => None,
    })
}

/// Returns the two labels before AWS's domain. They are the region and the service in either order,
/// while customers choose the earlier ones.
fn last_labels(host: &str) -> Vec<String> {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let name = DOMAINS.iter().find_map(|domain| host.strip_suffix(domain)).unwrap_or_default();
    let labels = name.rsplit('.').skip_while(|label| matches!(*label, "vpce" | "api" | "on"));
    labels.take(2).map(str::to_owned).collect()
}

/// Whether `label` has the form of `eu-west-1` or `us-gov-east-1`.
fn is_region(label: &str) -> bool {
    let Some((words, number)) = label.rsplit_once('-') else { return false };
    words.contains('-')
        && words.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
        && number.parse::<u8>().is_ok()
}
