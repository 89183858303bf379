//! Every reader of a configuration file keeps secrets out of its errors, and has the same limit.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use logdrive::Config;

use crate::support::test_env::TestEnv;
use crate::support::{logdrive, reserved_address};

const SECRET: &str = "73512946";

fn sdk_error(path: &Path) -> String {
    let error = Config::new().load_file(path).unwrap_err();
    format!("{error} {error:?}")
}

fn command_error(arguments: &[&str], path: &Path) -> String {
    let output = logdrive(&[arguments, &["--config", path.to_str().unwrap()]].concat());
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn sidecar_error(path: &Path) -> String {
    let url = format!("kafka+tls://{}/app", reserved_address());
    command_error(&["sidecar", "--check", "--to", &url, "--tail", "absent.log"], path)
}

fn receiver_error(path: &Path) -> String {
    command_error(&["receive"], path)
}

/// Each case has a file, in which `$` stands for the secret, and a part of its error.
fn assert_hidden(error_of: fn(&Path) -> String, cases: &[(&str, &str)]) {
    let env = TestEnv::new();
    let path = env.file("options.toml");
    for (text, expected) in cases {
        fs::write(&path, text.replace('$', SECRET)).unwrap();
        let error = error_of(&path);
        assert!(error.contains(expected) && !error.contains(SECRET), "{text}: {error}");
    }
}

#[test]
fn a_syntax_error_has_a_position_and_no_text() {
    let cases = [
        ("# Kafka\nsasl.jaas.config=Plain required password=\"$\";", "line 2, column "),
        ("a = 'ä$", "line 1, column 15"),
        ("a = '$'\na = '$'", "line 2, column 1: duplicate key"),
        ("ada:$", "line 1"),
        ("$", "line 1"),
    ];
    for error_of in [sdk_error, sidecar_error, receiver_error] {
        assert_hidden(error_of, &cases);
    }
}

#[test]
fn the_sdk_quotes_no_secret() {
    let cases = [
        ("sasl.password = '$'", "unknown option `sasl.password`"),
        ("sasl.password_variable = '$!'", "sasl.password_variable: "),
        ("sasl.extensions = '$'", "sasl.extensions: "),
        ("standby = 'ada:$@host'", "standby: "),
        ("url = 'kafka://host/app&sasl.password=$'", "topic: "),
        ("url = 'kafka://host/app&sasl.password=$%'", "hexadecimal"),
        ("url = 'kafka://host/app?sasl.password=a&$'", "has no value"),
        ("url = 'kafka://host/app?sasl.password:$'", "`sasl.password...` has no value"),
        ("url = 'kafka://host:1;password=$/app'", "no valid port"),
    ];
    assert_hidden(sdk_error, &cases);
}

#[test]
fn the_sidecar_quotes_no_secret() {
    let cases = [
        ("password = '$'", "line 1, column 1: unknown field `password`"),
        ("set = 'a\", expected $'", "invalid type: string, expected a sequence in `set`"),
        ("set = [$]", "invalid type: integer, expected a string"),
        ("[[http]]\nack = '$'", "line 2, column 7: unknown variant, expected `stored`"),
        ("[[http]]\nlisten = 'ada:$@host'", "invalid `listen` address"),
        ("set = ['sasl.password $']", "sasl.password...: expected NAME=VALUE"),
        ("set = ['http.headers: Authorization: Basic $==']", "unknown option `http.headers...`"),
        (
            "set = ['sasl.mechanism=plain', 'sasl.username=u', 'sasl.password_variable=a$']",
            "of sasl.password_variable is not set",
        ),
        ("set = ['tls.ca_file=-----BEGIN PRIVATE KEY----- $']", "PEM text"),
    ];
    assert_hidden(sidecar_error, &cases);
}

#[test]
fn a_password_with_a_question_mark_is_not_quoted_as_a_port() {
    let url = format!("http://ada:{SECRET}?x@{}/app", reserved_address());
    let error = String::from_utf8(logdrive(&["ship", "--to", &url]).stderr).unwrap();
    assert!(error.contains("password in a URL") && !error.contains(SECRET), "{error}");
}

#[test]
fn the_receiver_quotes_no_secret() {
    let cases = [
        ("password = '$'", "'--password'"),
        ("consumers = '$'", "'--consumers'"),
        ("keep = 'a$'", "expected a duration"),
        ("validate = '--$'", "options.toml"),
        ("sasl-users = ['ada:$']", "sasl-users must be"),
    ];
    assert_hidden(receiver_error, &cases);
}

#[test]
fn the_size_limit_applies_to_a_pipe() {
    for command in ["sidecar", "receive"] {
        for (bytes, is_refused) in [(1 << 20, false), ((1 << 20) + 1, true)] {
            let mut child = Command::new(env!("CARGO_BIN_EXE_logdrive"))
                .args([command, "--config", "/dev/stdin"])
                .stdin(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();
            child.stdin.take().unwrap().write_all(&vec![b'#'; bytes]).unwrap();

            let error = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
            assert_eq!(error.contains("larger than 1048576 bytes"), is_refused, "{error}");
        }
    }
}
