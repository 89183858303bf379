//! AWS's sources of keys, and refused signatures. tests/interop checks the signatures themselves.

use std::os::unix::fs::PermissionsExt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::support::aws::{diagnose, run, ship};
use crate::support::endpoint::Endpoint;
use crate::support::test_env::TestEnv;
use crate::support::{certificates, reserved_address};

const KEY: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "MADEUP"),
    ("AWS_SECRET_ACCESS_KEY", "hunter1"),
    ("AWS_SESSION_TOKEN", "hunter2/+="),
];
const JSON: &str = r#"{"AccessKeyId":"MADEUP","SecretAccessKey":"hunter1","Token":"hunter2/+=",
    "Expiration":"2100-01-01T00:00:00Z"}"#;
const XML: &str = "<AccessKeyId>MADEUP</AccessKeyId><SecretAccessKey>hunter1</SecretAccessKey>\
    <SessionToken>hunter2/+=</SessionToken><Expiration>2001-01-01T00:00:00.5Z</Expiration>";
const STORED: &str = r#"{"errors":false}"#;

fn url(env: &TestEnv, scheme: &str, server: &Endpoint, source: &str) -> String {
    let options = format!("codec=none&aws.region=eu-west-1&aws.credentials={source}");
    env.url_with_scheme(scheme, &[server.address], &options)
}

fn header<'a>(request: &'a str, name: &str) -> &'a str {
    request.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or("")
}

fn issue(request: &str) -> (u16, String) {
    let line = request.lines().next().unwrap();
    let has_token = header(request, "X-aws-ec2-metadata-token") == "hunter4";
    let body = match line.replace("/latest/meta-data/iam/security-credentials", "/roles").as_str() {
        "POST /" if request.ends_with("&WebIdentityToken=hunter3") => XML,
        "GET /" if header(request, "Authorization") == "hunter3" => JSON,
        "PUT /latest/api/token" => "hunter4",
        "GET /roles/" if has_token => "shop\n",
        "GET /roles/shop" if has_token => JSON,
        _ => return (403, format!("denied: {request}")),
    };
    (200, body.to_owned())
}

#[test]
fn each_source_gives_a_key_and_a_failure_names_no_secret() {
    let env = TestEnv::new();
    let issuer = Endpoint::start(issue);
    let place = &*format!("http://{}", issuer.address);
    let path = env.file("token");
    let file = path.to_str().unwrap();
    let web = [
        ("AWS_ENDPOINT_URL_STS", place),
        ("AWS_ROLE_ARN", "shop"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file),
    ];
    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", place),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file),
    ];
    let instance = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", place)];
    let server = Endpoint::start(|_| (200, String::new()));
    let usual = url(&env, "otlp", &server, "environment");

    diagnose(&env, &usual, &instance, "set aws.credentials=instance");
    assert_eq!(issuer.requests(), [""; 0]);

    certificates::write(&path, "hunter5\n");
    for variables in [&web[..], &container] {
        let output = diagnose(&env, &usual, variables, "HTTP 403 denied");
        assert!(!output.contains("hunter"), "{output}");
    }

    certificates::write(&path, "hunter3\n");
    for variables in [&KEY[..], &web, &container] {
        ship(&env, &usual, variables);
    }
    ship(&env, &url(&env, "otlp", &server, "instance"), &instance);
    assert_eq!(server.requests().len(), 4);
    for request in server.requests() {
        assert!(request.contains("/eu-west-1/logs/aws4_request"), "{request}");
        assert_eq!(header(&request, "X-Amz-Security-Token"), "hunter2/+=");
    }
}

#[test]
fn a_profile_signs_instead_of_the_containers_role() {
    let env = TestEnv::new();
    let container = Endpoint::start(|_| (200, JSON.to_owned()));
    let server = Endpoint::start(|_| (200, String::new()));
    let url = url(&env, "otlp", &server, "environment");

    // The path has only a shell, so no real CLI can run.
    let path = env.file("bin");
    std::fs::create_dir(&path).unwrap();
    std::os::unix::fs::symlink("/bin/sh", path.join("sh")).unwrap();
    let variables = [
        ("AWS_PROFILE", "the shop's"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("http://{}", container.address)),
        ("PATH", path.to_str().unwrap()),
    ];
    diagnose(&env, &url, &variables, "AWS_PROFILE needs version 2 of the AWS CLI");

    let cli = r#"#!/bin/sh
        [ "$AWS_PROFILE: $*" = "the shop's: configure export-credentials --format process" ] &&
        echo '{"Version": 1, "AccessKeyId": "PROFILE", "SecretAccessKey": "hunter1"}'"#;
    std::fs::write(path.join("aws"), cli).unwrap();
    std::fs::set_permissions(path.join("aws"), PermissionsExt::from_mode(0o700)).unwrap();
    ship(&env, &url, &variables);

    assert!(server.requests()[0].contains("Credential=PROFILE/"), "{:?}", server.requests());
    assert_eq!(container.requests(), [""; 0]);
}

#[test]
fn a_refused_request_is_kept_and_signed_anew() {
    for (scheme, status) in [("otlp", 400), ("elasticsearch", 403)] {
        let env = TestEnv::new();
        let first = OnceLock::new();
        let server = Endpoint::start(move |request| {
            let time = header(request, "X-Amz-Date");
            match time == first.get_or_init(|| time.to_owned()) {
                true => (status, "ExpiredTokenException: hunter2/+=".to_owned()),
                false => (200, STORED.to_owned()),
            }
        });

        let output = ship(&env, &url(&env, scheme, &server, "environment"), &KEY);

        assert!(server.requests().len() > 1 && !output.contains("hunter"), "{output}");
    }
}

#[test]
fn a_mistake_in_the_set_up_of_cloudwatch_drops_no_record() {
    let iam = "aws.region=eu-west-1&aws.credentials=environment";
    let bearer = "sasl.insecure_cleartext=true&http.headers=Authorization:Bearer%20made-up";
    let with_group = &*format!("{bearer},X-Aws-Log-Group:shop");
    let no_stream = "The specified log stream does not exist.";
    let no_header = "Request headers for log group or log stream cannot be null or empty";

    for (options, error, is_kept) in [
        (with_group, no_stream, true),
        (with_group, "AccessDeniedException", true),
        (iam, no_header, true),
        (bearer, no_header, true),
        (with_group, "invalid record", false),
        // Another server may quote a record that has these words.
        (bearer, "invalid record: access denied", false),
    ] {
        let env = TestEnv::new();
        // A rejection is final if it is repeated after the server has accepted a probe.
        let attempts = AtomicU32::new(0);
        let server = Endpoint::start(move |request| {
            let is_probe = request.contains("logdrive_probe");
            let fails = !is_probe && attempts.fetch_add(1, Ordering::SeqCst) < 2;
            if fails { (400, error.to_owned()) } else { (200, String::new()) }
        });
        let url = env.url_with_scheme("otlp", &[server.address], options);

        let (is_delivered, output) = run(&env, &["ship", "--deadline=1m", "--to", &url], &KEY);

        assert_eq!(is_delivered, is_kept, "{options}: {error}: {output}");
    }
}

#[test]
fn an_issuer_on_loopback_is_reached_without_the_proxy() {
    let env = TestEnv::new();
    let proxy = Endpoint::start(|_| (403, String::new()));
    let file = crate::path_string(&env.file("token"));
    certificates::write(file.as_ref(), "hunter3");

    for scheme in ["http", "https"] {
        let issuer = format!("{scheme}://{}", reserved_address());
        let web = [
            ("AWS_ENDPOINT_URL_STS", &*issuer),
            ("AWS_ROLE_ARN", "shop"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", &file),
        ];
        let oauth = format!(
            "sasl.mechanism=oauthbearer&sasl.token_url={issuer}&sasl.assertion_file={file}"
        );
        for login in ["aws.region=eu-west-1&aws.credentials=environment", &oauth] {
            let options = format!("{login}&proxy.url=http://{}", proxy.address);
            let url = env.url_with_scheme("otlp+tls", &[reserved_address()], &options);
            diagnose(&env, &url, &web, "refused");
        }
    }
    assert_eq!(proxy.requests(), [""; 0]);
}

#[test]
fn a_token_file_that_is_gone_still_renews_the_key() {
    let env = TestEnv::new();
    let file = crate::path_string(&env.file("token"));
    certificates::write(file.as_ref(), "hunter3");
    let removed = file.clone();
    let issuer = Endpoint::start(move |request| match std::fs::remove_file(&removed) {
        Ok(()) => (500, String::new()),
        Err(_) => issue(request),
    });
    let server = Endpoint::start(|_| (200, String::new()));
    let web = [
        ("AWS_ENDPOINT_URL_STS", &*format!("http://{}", issuer.address)),
        ("AWS_ROLE_ARN", "shop"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", &file),
    ];

    ship(&env, &url(&env, "otlp", &server, "environment"), &web);

    assert_eq!(issuer.requests().len(), 2);
}

#[test]
fn the_doctor_names_a_wrong_clock() {
    let env = TestEnv::new();
    let server = Endpoint::start(|request| (400, format!("Signature expired: {request}")));
    let output = diagnose(&env, &url(&env, "otlp", &server, "environment"), &KEY, "host's clock");
    assert!(output.contains("[REDACTED]") && !output.contains("hunter"), "{output}");
}

#[test]
fn documents_can_omit_their_ids_and_a_conflict_then_proves_nothing() {
    let env = TestEnv::new();
    let first = OnceLock::new();
    let conflict = r#"{"errors":true,"items":[{"create":{"status":409}}]}"#;
    let server = Endpoint::start(move |_| {
        (200, if first.set(()).is_ok() { conflict } else { STORED }.to_owned())
    });
    let url = url(&env, "elasticsearch", &server, "environment");

    ship(&env, &format!("{url}&aws.service=aoss&elasticsearch.ids=false"), &KEY);

    let retry = &server.requests()[1];
    assert!(retry.contains("/aoss/") && retry.contains(r#"{"_index":"lines"}"#), "{retry}");
}
