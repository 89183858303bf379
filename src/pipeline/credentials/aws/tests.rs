//! These tests only choose endpoints, and contact none.

use super::*;
use crate::config::{Config, HttpUrl};

fn settings(url: &str) -> Settings {
    Config::from_url(url).unwrap().settings().unwrap()
}

/// Takes pairs of `NAME=value`, without `AWS_`.
fn variables(pairs: &str) -> impl Fn(&str) -> Option<String> {
    move |name| {
        let prefix = format!("{}=", name.strip_prefix("AWS_")?);
        pairs.split(' ').find_map(|pair| pair.strip_prefix(&prefix)).map(str::to_owned)
    }
}

fn assert_chosen(source: &str, pairs: &str, expected: &str) {
    let settings = settings(&format!("kafka+tls://b/t?aws.credentials={source}"));
    let shown = |url: HttpUrl| format!("{} {} {}", url.host, url.port, url.target);
    let found = match Provider::choose(&settings, "eu-west-1", &variables(pairs)) {
        Ok(Provider::Fixed(keys)) => format!("key {}", keys.id),
        Ok(Provider::Profile(name)) => format!("profile {name}"),
        Ok(Provider::WebIdentity(identity)) => shown(identity.url),
        Ok(Provider::Container { url, .. } | Provider::Instance(url)) => shown(url),
        Err(error) => error,
    };
    assert!(found.contains(expected), "{pairs}: {found}");
}

#[test]
fn the_order_is_key_profile_web_identity_container() {
    let others = "WEB_IDENTITY_TOKEN_FILE=/t ROLE_ARN=r CONTAINER_CREDENTIALS_RELATIVE_URI=/a";
    for (pairs, expected) in [
        ("ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b PROFILE=shop", "key a"),
        ("PROFILE=shop", "profile shop"),
        ("ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY is not set"),
        ("ACCESS_KEY_ID=a\r\nb SECRET_ACCESS_KEY=b", "invalid character"),
        ("", "sts.eu-west-1.amazonaws.com 443 /"),
        ("REGION=cn-north-1", "sts.cn-north-1.amazonaws.com.cn 443 /"),
        ("REGION=other.example/", "sts.eu-west-1.amazonaws.com 443 /"),
        ("ENDPOINT_URL=https://a ENDPOINT_URL_STS=https://b", "b 443 /"),
        ("ENDPOINT_URL=http://a", "unencrypted"),
    ] {
        assert_chosen("environment", &format!("{pairs} {others}"), expected);
    }
}

#[test]
fn a_container_endpoint_without_tls_must_be_local() {
    for (pair, expected) in [
        ("RELATIVE_URI=/v2/a?b", "169.254.170.2 80 /v2/a?b"),
        ("RELATIVE_URI=.example/a", "169.254.170.2 80 /.example/a"),
        ("FULL_URI=http://169.254.170.23/v1", "169.254.170.23 80 /v1"),
        ("FULL_URI=http://[fd00:ec2::23]/v1", "fd00:ec2::23 80 /v1"),
        ("FULL_URI=https://a.example/v1", "a.example 443 /v1"),
        ("FULL_URI=http://a.example/v1", "must have https"),
        ("FULL_URI=http://169.254.169.254/v1", "must have https"),
    ] {
        assert_chosen("environment", &format!("CONTAINER_CREDENTIALS_{pair}"), expected);
    }
}

#[test]
fn only_the_option_selects_the_instance() {
    assert_chosen("environment", "", "set aws.credentials=instance");
    assert_chosen("instance", "ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b", "169.254.169.254 80 /");
    assert_chosen("instance", "EC2_METADATA_SERVICE_ENDPOINT_MODE=IPv6", "fd00:ec2::254 80 /");
    assert_chosen("instance", "EC2_METADATA_DISABLED=True", "forbids");
}

#[test]
fn the_scope_comes_from_the_options_then_the_host_then_the_environment() {
    let serverless = "elasticsearch+https://c.eu-west-1.aoss.amazonaws.com/t?";
    for (url, pairs, expected) in [
        (serverless, "REGION=us-east-1", "eu-west-1 aoss"),
        (&format!("{serverless}aws.region=r&aws.service=s"), "", "r s"),
        ("elasticsearch://h/t?", "REGION=us-east-1 DEFAULT_REGION=other", "us-east-1 es"),
        ("otlp://h/t?", "DEFAULT_REGION=us-east-2", "us-east-2 logs"),
        ("kafka+tls://b.c2.kafka.eu-west-3.amazonaws.com/t?", "", "eu-west-3 kafka-cluster"),
        ("otlp://h/t?", "", "the host name has no region"),
        ("https://h/t?", "REGION=us-east-1", "the host name has no known service"),
    ] {
        let settings = settings(&format!("{url}&aws.credentials=environment"));
        let found = scope(&settings, &variables(pairs));
        let found = found.map_or_else(|error| error, |it| format!("{} {}", it.region, it.service));
        assert!(found.starts_with(expected), "{url}: {found}");
    }
}

#[test]
fn conflicting_options_are_errors() {
    for (url, expected) in [
        ("kafka://b/t?", "unencrypted"),
        ("syslog+tls://b/t?", "requires kafka or an HTTP output"),
        ("receivers+tls://b/t?", "requires kafka or an HTTP output"),
        ("stdout://?", "requires kafka or an HTTP output"),
        ("kafka+tls://b/t?sasl.mechanism=oauthbearer", "remove the sasl.* options"),
        ("https://b/t?http.headers=authorization:a", "the signature sets this header"),
        ("https://b/t?http.headers=X-Amz-Date:a", "the signature sets this header"),
    ] {
        let config = Config::from_url(&format!("{url}&aws.credentials=environment")).unwrap();
        let error = config.check().unwrap_err().to_string();
        assert!(error.contains(expected), "{url}: {error}");
    }
    let error = Config::from_url("otlp://h/t?aws.region=eu-west-1").unwrap().check().unwrap_err();
    assert!(error.to_string().contains("set aws.credentials"), "{error}");
}

#[test]
fn only_a_url_for_the_same_server_inherits_the_login() {
    for (url, signs) in [("otlp://a/u", true), ("otlp://b/t", false), ("stdout://", false)] {
        let mut config = Config::from_url(url).unwrap();
        let replaced = "otlp://a/t?aws.credentials=environment&aws.region=eu-west-1";
        config.load_environment([("LOGDRIVE_URL", replaced)]).unwrap();
        assert_eq!(config.settings().unwrap().aws.signs(), signs, "{url}");
    }
}

#[test]
fn a_servers_own_parameters_still_reach_it() {
    let settings = settings("https://h/t?aws=1&aws.account=2&aws_region=3&region=4&service=5");
    assert_eq!(settings.http.request.query, "aws=1&aws.account=2&aws_region=3&region=4&service=5");
}
