//! The expected signatures are from botocore and from AWS's MSK signer for Python.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

use super::refusal::Refusal;
use super::request::{RequestSigner, unambiguous};
use super::signer::{Keys, Signer, SigningScope};
use super::{host, msk};
use crate::outputs::http::Response;
use crate::outputs::sasl::Secret;

/// 2027-01-15T08:00:00Z.
const NOW_MS: i64 = 1_800_000_000_000;

fn signer(service: &str) -> Signer {
    let token = Some(Secret::copy_of(b"a/+="));
    let keys = Keys { id: "MADEUP".into(), secret: Secret::copy_of(b"made/up"), token };
    let scope = SigningScope {
        region: "eu-west-1".into(),
        is_region_fixed: false,
        service: service.into(),
    };
    Signer { keys, scope, clock: || NOW_MS }
}

#[test]
fn a_request_has_the_signature_of_botocore() {
    let headers: [(_, &[u8]); 3] = [("Host", b"h"), ("X-Amz-Meta", b"a  b"), ("Other", b"c")];
    let target = "/a%20b//c/../?b=*+%2c&a-=1&a";
    let lines = RequestSigner::new(&signer("es"), "h", &headers).sign("POST", target, b"body");
    let expected = "3887094bd68fa6d0576c1c52d30bd1f3f40f7b68a937eafaf9dba66a60e9e6c3";
    assert!(lines.contains(expected), "{lines}");
    assert_eq!(unambiguous(target), "/a%20b//c/../?b=%2A%20%2C&a-=1&a=");
}

#[test]
fn a_token_has_the_signature_of_the_msk_signer() {
    let token = msk::token(&signer(msk::SERVICE));
    let url = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(token.expose()).unwrap()).unwrap();
    let expected = "2b0f195026f0d6285e8ed057c5e6dab6b9c660a8551e86f4ab0c9dbc94b0c3cb";
    assert!(url.contains(expected), "{url}");
}

#[test]
fn a_standby_has_its_own_region_unless_the_option_fixes_one() {
    for (is_fixed, expected) in [(false, "/us-east-2/"), (true, "/eu-west-1/")] {
        let mut signer = signer("logs");
        signer.scope.is_region_fixed = is_fixed;
        let signer = RequestSigner::new(&signer, "logs.us-east-2.amazonaws.com", &[]);
        assert!(signer.sign("POST", "/", b"").contains(expected));
    }
}

#[test]
fn only_the_end_of_an_aws_name_has_the_region_and_the_service() {
    for (name, region, service) in [
        ("search-logs-1.eu-west-1.es.amazonaws.com", "eu-west-1", "es"),
        ("search-a.aos.us-east-1.on.aws", "us-east-1", "es"),
        ("vpc-a.cn-north-1.es.amazonaws.com.cn", "cn-north-1", "es"),
        ("A.US-EAST-2.AOSS.amazonaws.com.", "us-east-2", "aoss"),
        ("logs-fips.us-gov-west-1.amazonaws.com", "us-gov-west-1", "logs"),
        ("logs.eu-west-1.api.aws", "eu-west-1", "logs"),
        ("vpce-1.logs.eu-west-1.vpce.amazonaws.com", "eu-west-1", "logs"),
        ("b-1.us-east-1.logs.kafka.eu-west-3.amazonaws.com", "eu-west-3", ""),
        ("boot-a.c1.kafka-serverless.ap-south-1.amazonaws.com", "ap-south-1", ""),
        ("ec2-1-2-3-4.compute-1.amazonaws.com", "", ""),
        ("logs.eu-west-1.amazonaws.com.example", "", ""),
    ] {
        assert_eq!(host::region(name).unwrap_or_default(), region, "{name}");
        assert_eq!(host::service(name).unwrap_or_default(), service, "{name}");
    }
}

#[test]
fn a_refusal_is_told_from_invalid_records() {
    use Refusal::*;
    let late = "Date: Fri, 15 Jan 2027 08:20:00 GMT";
    let exact = "Date: Fri, 15 Jan 2027 08:00:00 GMT";
    for (status, header, body, expected) in [
        (403, late, "Forbidden", Some(Clock(Some(-1200)))),
        (403, exact, "Forbidden", Some(Permission)),
        (400, exact, "Signature not yet current", Some(Clock(None))),
        (400, "x-amzn-ErrorType: ExpiredTokenException:http://a", "", Some(Signature)),
        (400, exact, "\x12\x1dThe security token is invalid", Some(Signature)),
        (400, exact, "AccessDeniedException", Some(Permission)),
        (400, exact, "The specified log stream does not exist.", Some(Missing)),
        (400, exact, "Rate exceeded", Some(Throttling)),
        (400, exact, "failed to parse field [signature]", None),
        (200, late, "ExpiredTokenException", None),
    ] {
        let text = format!("HTTP/1.1 {status} x\r\n{header}\r\n\r\n{body}");
        let (response, _) = Response::parse(text.as_bytes(), true).unwrap().unwrap();
        assert_eq!(Refusal::of_response(&response, NOW_MS), expected, "{text}");
    }
    assert!(Clock(Some(-1200)).advice().contains("clock is 1200 s behind"));
}

#[test]
fn a_refused_login_names_the_clock_but_not_the_token() {
    let token = msk::token(&signer(msk::SERVICE));
    let error = msk::explain(&format!("Signature expired in {}", token.expose().escape_ascii()));
    assert!(error.contains("expired in ; this host's clock"), "{error}");
}
