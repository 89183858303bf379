//! `logdrive cat` as a person uses it: narrowing a search, and reading the answer on a terminal.

use std::io::Read;
use std::process::Command;

use logdrive::Severity;

use crate::support::process::open_terminal;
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
            let options = format!("name={name}");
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

/// Returns what a terminal gets from both streams.
#[track_caller]
fn on_terminal(mut command: Command) -> String {
    let (mut master, terminal) = open_terminal();
    let mut child = command.stdout(terminal.try_clone().unwrap()).stderr(terminal).spawn().unwrap();
    // The command keeps the terminal open, whose output would then never end.
    drop(command);

    let mut shown = Vec::new();
    // Linux reports the end of a terminal's output as EIO.
    let _closed = master.read_to_end(&mut shown);
    let shown = String::from_utf8(shown).unwrap().replace("\r\n", "\n");
    assert!(child.wait().unwrap().success(), "{shown}");
    shown
}

/// Returns what follows the time of the first record.
fn after_time(shown: &str) -> &str {
    shown.split_once("Z ").unwrap().1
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

#[test]
fn a_terminal_gets_a_stack_trace_on_indented_lines_in_every_format() {
    let attributes: [(&str, &[u8]); 3] = [
        ("exception.type", b"KeyError"),
        ("exception.stacktrace", b"Traceback\n  in pay\nKeyError: sku\n"),
        ("order", b"7"),
    ];
    for format in ["text", "json", "otel", "ecs"] {
        let store = Store::new();
        store.log("kafka", &format!("format={format}"), "failed", &attributes);

        let shown = on_terminal(store.cat(&[]));

        let (first, trace) = after_time(&shown).split_once('\n').unwrap();
        assert!(first.starts_with("\x1b[31mERROR\x1b[0m failed order=7"), "{format}: {shown}");
        assert_eq!(trace, "\tTraceback\n\t  in pay\n\tKeyError: sku\n", "{format}");
        assert_eq!(on_terminal(store.cat(&["--format", "line"])).lines().count(), 1, "{format}");
    }
}

#[test]
fn a_terminal_gets_the_type_and_the_message_that_a_trace_lacks() {
    let attributes: [(&str, &[u8]); 3] = [
        ("exception.type", b"Timeout"),
        ("exception.message", b"30 s"),
        ("exception.stacktrace", b"main.pay"),
    ];
    let store = Store::new();
    store.log("receivers", "", "failed", &attributes);

    let shown = on_terminal(store.cat(&[]));
    assert!(shown.ends_with("\n\tTimeout: 30 s\n\tmain.pay\n"), "{shown}");
}

#[test]
fn matches_are_highlighted_unless_colours_are_off() {
    let store = Store::new();
    store.log("receivers", "record.origin=false", "a.b failed\nKeyError: aXb", &[]);
    let arguments = ["--search", "^keyerror", "-i", "--grep", "a.b"];

    let shown = on_terminal(store.cat(&arguments));
    let expected =
        "\x1b[31mERROR\x1b[0m \x1b[7ma.b\x1b[27m failed\n\t\x1b[7mKeyError\x1b[27m: aXb\n";
    assert_eq!(after_time(&shown), expected);

    let mut plain = store.cat(&arguments);
    plain.env("NO_COLOR", "1");
    assert_eq!(after_time(&on_terminal(plain)), "ERROR a.b failed\n\tKeyError: aXb\n");
}

#[test]
fn a_record_can_neither_forge_another_nor_control_the_terminal() {
    let forged = "x\n2027-01-01T00:00:00.000Z INFO paid\r\x1b[2J";
    let attributes = ["exception.stacktrace", "note"].map(|name| (name, forged.as_bytes()));
    let store = Store::new();
    store.log("receivers", "", forged, &attributes);

    let shown = on_terminal(store.cat(&["--search", "2J"]));

    let further = Vec::from_iter(shown.lines().skip(1));
    assert!(further.len() == 3 && further.iter().all(|line| line.starts_with('\t')), "{shown:?}");
    assert!(!shown.contains("\x1b[2J") && !shown.contains('\r'), "{shown:?}");
}

#[test]
fn a_terminal_gets_the_origin_once() {
    for scheme in ["receivers", "kafka"] {
        let store = Store::new();
        store.log(scheme, "name=payments", "paid", &[]);
        for arguments in [&["--origin"][..], &[]] {
            let shown = on_terminal(store.cat(arguments));
            assert_eq!(shown.matches("payments").count(), 1, "{scheme}: {shown}");
        }
    }
}

#[test]
fn an_empty_answer_on_a_terminal_says_what_was_searched_and_what_exists() {
    for scheme in ["receivers", "kafka"] {
        let store = Store::of_services(scheme);
        let names = "; read 3 records; names: mail, payments, shop";
        let attributes = format!("{names}; attributes: host.name, service.name, user");
        for (arguments, expected) in [
            (&["--name", "payment"][..], names),
            (&["--name", "payment", "-n", "5"], names),
            (&["--name", "payment", "--order", "process"], names),
            (&["--where", "usr=shop"], &attributes),
            (&["--since", "2999-01-01 13:54"], " since 2999-01-01T12:54:00.000Z; read 0 records"),
            (&["--until", "2001-01-01 13:54"], " until 2001-01-01T12:54:00.000Z; read 3 records"),
        ] {
            let mut cat = store.cat(arguments);
            cat.env("TZ", "CET-1");
            assert_eq!(in_pipe(&mut cat), "", "a script gets no advice");

            let expected = format!("logdrive: no stored record matches{expected}\n");
            assert_eq!(on_terminal(cat), expected, "{scheme}: {arguments:?}");
        }
        assert!(!on_terminal(store.cat(&["--name", "shop"])).contains("logdrive:"));
    }
}

#[test]
fn record_origin_is_advised_only_if_a_record_in_kafka_lacks_it() {
    let store = Store::of_services("kafka");
    let search = || {
        let mut cat = cat();
        cat.args([&format!("kafka://{}/lines", store.receiver.address), "--name", "cart"]);
        on_terminal(cat)
    };
    assert!(search().ends_with("names: mail, payments, shop\n"));

    store.log("kafka", "name=cart&record.origin=false", "added", &[]);

    assert!(search().contains("shop; a record in Kafka has a name"));
}
