//! Tests of loading credentials from each source, and of reloading them after they change or are
//! removed.

use std::fs;
use std::time::Duration;

use super::reader::SECRET_BYTES_MAX;
use super::*;
use crate::config::Config;
use crate::outputs::transport::Poller;

fn watch(options: &str) -> (Poller, Result<CredentialReloader, CredentialsError>) {
    let poller = Poller::new().unwrap();
    let url = format!("receivers://h/t?sasl.insecure_cleartext=true&{options}");
    let settings = Config::from_url(&url).unwrap().settings().unwrap();
    let watch = CredentialReloader::start(&settings, poller.waker());
    (poller, watch)
}

fn secret_of(watch: &CredentialReloader) -> Vec<u8> {
    match watch.keyring().and_then(|keyring| keyring.sasl.as_deref()) {
        Some(Credentials::Plain { password, .. }) => password.expose().to_vec(),
        Some(Credentials::OauthBearer { token, .. }) => token.expose().to_vec(),
        other => panic!("{other:?}"),
    }
}

/// Looks once more, and waits until that is over.
fn reload(poller: &mut Poller, watch: &mut CredentialReloader, now: Moment) -> bool {
    let mut has_changed = watch.poll(now);
    poller.wait(Some(Duration::from_secs(30)), |_| {}).unwrap();
    has_changed |= watch.poll(now);
    has_changed
}

#[test]
fn a_password_is_the_first_line_and_is_read_again() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("password");
    fs::write(&path, "one\r\nnot this\n").unwrap();
    let name = path.display();
    let (mut poller, watch) =
        watch(&format!("sasl.mechanism=PLAIN&sasl.username=u&sasl.password_file={name}"));
    let mut watch = watch.unwrap();
    assert_eq!(secret_of(&watch), b"one");
    assert!(!watch.poll(Moment(0)), "it has just been read");
    let later = |seconds: u64| Moment(seconds * 1_000_000_000);
    assert!(!reload(&mut poller, &mut watch, later(30)), "nothing changed");
    fs::write(&path, "two").unwrap();
    assert!(reload(&mut poller, &mut watch, later(60)));
    assert_eq!((secret_of(&watch), watch.generation), (b"two".to_vec(), 1));
    fs::remove_file(&path).unwrap();
    assert!(!reload(&mut poller, &mut watch, later(90)));
    assert_eq!((secret_of(&watch), watch.failures()), (b"two".to_vec(), 1), "used on");
    assert!(watch.last_failure().contains("cannot read"), "{}", watch.last_failure());
    assert!(!format!("{:?}", watch.keyring()).contains("two"));
}

#[test]
fn a_token_command_runs_at_the_first_poll_and_a_token_file_is_read_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("token");
    fs::write(&path, "a.b.c\n").unwrap();
    let name = path.display();
    let (mut poller, by_command) =
        watch(&format!("sasl.mechanism=OAUTHBEARER&sasl.token_command=cat {name}"));
    let mut by_command = by_command.unwrap();
    assert!(by_command.keyring().is_none());
    assert!(reload(&mut poller, &mut by_command, Moment(1)));
    assert_eq!(secret_of(&by_command), b"a.b.c");
    let (_, by_file) = watch(&format!("sasl.mechanism=OAUTHBEARER&sasl.token_file={name}"));
    assert_eq!(secret_of(&by_file.unwrap()), b"a.b.c");
}

#[test]
fn a_token_command_runs_again_after_it_fails_and_after_its_token_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("token");
    let (mut poller, watch) = watch(&format!(
        "sasl.mechanism=OAUTHBEARER&credentials.reload_interval=1h&sasl.token_command=cat {}",
        path.display()
    ));
    let mut watch = watch.unwrap();
    let second = |seconds: u64| Moment(seconds * 1_000_000_000);
    for (start, next) in [(0, 1), (1, 3), (3, 7), (7, 15), (15, 31), (31, 61), (61, 91)] {
        assert!(!reload(&mut poller, &mut watch, second(start)));
        assert_eq!(watch.poll_timeout(), Some(second(next)));
    }
    fs::write(&path, "first").unwrap();
    assert!(reload(&mut poller, &mut watch, second(91)));
    assert_eq!(watch.poll_timeout(), Some(second(91 + 3_600)));

    fs::write(&path, "second").unwrap();
    watch.reload_soon();
    assert!(reload(&mut poller, &mut watch, second(900)));
    assert_eq!(secret_of(&watch), b"second");
}

#[test]
fn short_lived_tokens_are_renewed_without_a_growing_delay() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("token");
    fs::write(&path, "first").unwrap();
    let (mut poller, watch) = watch(&format!(
        "sasl.mechanism=OAUTHBEARER&credentials.reload_interval=1h&sasl.token_command=cat {}",
        path.display()
    ));
    let mut watch = watch.unwrap();
    assert!(reload(&mut poller, &mut watch, Moment(0)));
    for round in 1..8 {
        let expired_at = Moment(0).after(Duration::from_secs(2 * round));
        watch.handle_accepted();
        fs::write(&path, round.to_string()).unwrap();
        watch.reload_soon();
        assert!(watch.poll_timeout().unwrap() <= expired_at, "round {round}");
        assert!(reload(&mut poller, &mut watch, expired_at));
    }
}

#[test]
fn an_invalid_secret_is_an_error_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    for (text, expected) in [
        (&b""[..], "invalid secret"),
        (b"\nsecond line", "invalid secret"),
        (b"nul\0", "invalid secret"),
        (&[b'x'; SECRET_BYTES_MAX + 1], "invalid secret"),
    ] {
        let path = dir.path().join("password");
        fs::write(&path, text).unwrap();
        let name = path.display();
        let options = format!("sasl.mechanism=PLAIN&sasl.username=u&sasl.password_file={name}");
        let error = watch(&options).1.map(drop).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    for (options, expected) in [
        ("sasl.password_file=/none", "cannot read /none"),
        ("sasl.password_variable=LOGDRIVE_NO_SUCH_VARIABLE", "LOGDRIVE_NO_SUCH_VARIABLE"),
    ] {
        let options = format!("sasl.mechanism=PLAIN&sasl.username=u&{options}");
        let error = watch(&options).1.map(drop).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
#[cfg(feature = "http")]
fn the_jwt_of_a_command_is_renewed_by_its_lifetime_even_if_a_file_is_broken() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("password");
    fs::write(&path, "one").unwrap();
    // The claims are {"iat":0,"exp":10}, and the shell's PID makes each token different.
    let (mut poller, watch) = watch(&format!(
        "sasl.mechanism=OAUTHBEARER&sasl.token_command=echo e30.eyJpYXQiOjAsImV4cCI6MTB9.$$\
         &proxy.url=http://p&proxy.username=u&proxy.password_file={}",
        path.display()
    ));
    let mut watch = watch.unwrap();
    fs::remove_file(&path).unwrap();

    assert!(reload(&mut poller, &mut watch, Moment(0)));
    let due_at = watch.poll_timeout().unwrap();
    assert!((7_500..=8_000).contains(&due_at.since(Moment(0)).as_millis()), "{due_at:?}");
    assert!(reload(&mut poller, &mut watch, due_at));
    assert_eq!(watch.change_since(1), Change::Renewed);
}
