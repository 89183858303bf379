//! `logdrive cat` as a person uses it: narrowing a search, and reading the answer on a terminal.

use std::process::Command;

use logdrive::Severity;

use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, wait};

/// A receiver, and the records that a test has sent to it.
struct Store {
    env: TestEnv,
    receiver: ReceiverProcess,
}

impl Store {
    fn new() -> Self {
        let env = TestEnv::new();
        let receiver = ReceiverProcess::start(&env.receiver_dir(0), &["--consumers"]);
        Self { env, receiver }
    }

    /// Has one record from each of three services, which send with `scheme`.
    fn of_services(scheme: &str) -> Self {
        let store = Self::new();
        for (name, text) in [("shop", "GET /health"), ("payments", "paid"), ("mail", "sent")] {
            let options = format!("name={name}&record.origin=true");
            store.log(scheme, &options, text, &[("user", name.as_bytes())]);
        }
        store
    }

    fn log(&self, scheme: &str, options: &str, text: &str, attributes: &[(&str, &[u8])]) {
        let url = self.env.url_with_scheme(scheme, &[self.receiver.address], options);
        let client = logdrive::Client::open(&url).unwrap();
        client.log_with(Severity::Error, text, attributes).unwrap();
        client.close(wait::TIMEOUT).unwrap();
    }

    fn cat(&self, arguments: &[&str]) -> Command {
        let mut cat = cat();
        cat.arg(self.env.receiver_dir(0)).args(arguments);
        cat
    }
}

/// Returns the command, without the variables of whoever runs the test.
fn cat() -> Command {
    let mut cat = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    cat.env_clear().env("TERM", "xterm").arg("cat");
    cat
}

#[track_caller]
fn in_pipe(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_record_may_have_any_of_several_names() {
    // A batch for Kafka has no origin, so the name is that in the record.
    for scheme in ["receivers", "kafka"] {
        let store = Store::of_services(scheme);
        let found = in_pipe(&mut store.cat(&["--name", "mail", "--name", "payments"]));
        assert_eq!(found, "paid\nsent\n", "{scheme}");
    }
}

#[test]
fn exclude_leaves_out_what_search_would_find() {
    let store = Store::of_services("receivers");
    for (arguments, expected) in [
        (&["--exclude", "^GET /h"][..], "paid\nsent\n"),
        (&["--exclude", "get"], "GET /health\npaid\nsent\n"),
        (&["--exclude", "get", "-i"], "paid\nsent\n"),
        (&["--exclude", "GET", "--exclude", "user=mail"], "paid\n"),
        (&["--exclude", "sent", "-n", "1"], "paid\n"),
        (&["--exclude", "sent", "--search", "paid|sent", "--format", "text"], "paid\n"),
    ] {
        assert_eq!(in_pipe(&mut store.cat(arguments)), expected, "{arguments:?}");
    }

    let invalid = store.cat(&["--exclude", "("]).output().unwrap();
    assert_eq!(invalid.status.code(), Some(2));
    assert!(invalid.stderr.starts_with(b"logdrive: --exclude: "), "{invalid:?}");
}

#[test]
fn without_an_address_the_variables_name_the_store() {
    let store = Store::of_services("receivers");
    let url = format!("receivers://{}/lines?name=shop", store.receiver.address);
    assert_eq!(in_pipe(cat().env("LOGDRIVE_URL", &url)), "GET /health\npaid\nsent\n");

    for (url, advice) in [("", "or set LOGDRIVE_URL"), ("stdout://", "cannot be read")] {
        let output = cat().env("LOGDRIVE_URL", url).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(advice), "{output:?}");
    }
}
