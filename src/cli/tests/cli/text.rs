//! Line endings and control characters in what the commands read and print.

use std::fs;

use crate::support::process::logdrive_on_terminal;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{ReceiverProcess, logdrive, reserved_address, wait};

#[test]
fn a_terminal_gets_no_control_characters_in_any_format() {
    const MESSAGE: &str = "a\x1b[8m\u{9b}\x7f\u{202e}\rb\r\n\tat c";
    let env = TestEnv::new();
    let (received, rings) = (env.receiver_dir(0), env.ring_dir());
    let receiver = ReceiverProcess::start(&received, &[]);
    let delivering = env.client(&[receiver.address], "");
    delivering.info(MESSAGE);
    delivering.close(wait::TIMEOUT).unwrap();
    let waiting = env.client(&[reserved_address()], "");
    waiting.info(MESSAGE);
    let cat = ["cat", received.to_str().unwrap(), "--lines=1"];
    let spool = ["spool", rings.to_str().unwrap(), "--records"];
    wait::until("it is spooled", || !logdrive(&spool).stdout.is_empty());

    for command in [cat, spool] {
        assert_eq!(logdrive(&command).stdout, format!("{MESSAGE}\n").as_bytes());
        for (format, expected) in [
            ("text", "a\\u{1b}[8m\\u{9b}\\u{7f}\\u{202e}\\rb\r\n\tat c\r\n"),
            ("line", r"a\u{1b}[8m\u{9b}\u{7f}\u{202e}\rb"),
            ("json", r#""a\u001b[8m\u009b\u007f\u202e\rb\r\n\tat c""#),
        ] {
            let arguments = [&command[..], &["--format", format]].concat();
            let (_, shown) = logdrive_on_terminal(&arguments, "");
            assert!(shown.contains(expected), "{arguments:?}: {shown:?}");
        }
    }
}

#[test]
fn ship_splits_at_carriage_returns_only_in_a_file_without_line_feeds() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let mut arguments =
        vec!["ship".to_owned(), "--to".to_owned(), env.url(&[receiver.address], "")];
    let long = "x".repeat(99);
    let many = format!("{long}\r").repeat(3_000);
    for (number, text) in ["1%\r2%\r3%\r\nd\n", "\ra\rb", "e\rf", &many].iter().enumerate() {
        let path = env.file(&number.to_string());
        fs::write(&path, text).unwrap();
        arguments.push(path.display().to_string());
    }

    let output = logdrive(&Vec::from_iter(arguments.iter().map(String::as_str)));

    assert!(output.status.success(), "{output:?}");
    let lines = cat_lines(&[env.receiver_dir(0)]);
    assert_eq!(lines[..6], ["1%\r2%\r3%\r", "d", "", "a", "b", "e\rf"].map(str::as_bytes));
    assert_eq!(lines[6..], [long.as_bytes(); 3_000]);
}

#[test]
fn ship_escapes_file_names() {
    let env = TestEnv::new();
    let (absent, packed) = (env.file("absent\x1b[2J"), env.file("packed\x1b[2J"));
    fs::write(&packed, b"\xfd7zXZ\0").unwrap();
    let url = env.url(&[reserved_address()], "");

    for path in [absent, packed] {
        let output = logdrive(&["ship", "--to", &url, path.to_str().unwrap()]);
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(said.contains(r"\u{1b}[2J") && !said.contains('\x1b'), "{said:?}");
    }
}
