//! The configuration file: errors are explained, and changes are reloaded at run time.

use std::fs;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Command;

use crate::Host;

/// Returns the exit code, standard output and standard error of `--check`.
fn check(host: &Host, text: &str) -> (i32, String, String) {
    let file = host.env.file("sidecar.toml");
    fs::write(&file, text).unwrap();
    let output = host.command(&["--check", "--config", file.to_str().unwrap()]).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[test]
fn check_prints_the_plan_and_explains_errors() {
    let host = Host::new();
    fs::write(host.log("a.log"), "x\n").unwrap();
    let tail = format!("[[tail]]\npath = '{}'\n", host.pattern());
    let (code, done, _) = check(&host, &tail);
    assert!(code == 0 && done.contains("1 file\n") && done.contains("a.log, 2 bytes"), "{done}");
    for (text, expected) in [
        ("", "no sources"),
        ("[[otlp]]\nlisten = '127.0.0.1:1'\ntls_key = 'k'", "set both"),
        ("[[syslog]]\nlisten = '127.0.0.1:1'\ntoken_file = 't'", "syslog has no tokens"),
        ("[journal]\nfields = ['name']", "upper-case"),
        ("[[tail]]\npathh = 'x'", "did you mean `path`?"),
        ("[[tail]]\npath = 'x'\ntopic = 'a b'", "a b"),
        ("[[tail]]\npath = 'x'\nseverity = 'loud'", "loud"),
        ("[[tail]]\npath = 'x'\nrecords = 'all'", "traces"),
        ("[[tail]]\npath = 'x'\nrecords = '^(a'", "unclosed group"),
        ("[[tail]]\npath = 'x'\nencoding = 'iso-2022-jp'", "unsupported encoding"),
        ("[[tail]]\npath = 'x'\ntimestamp = 'yyyy-MM-dd'", "strftime"),
        ("[[tail]]\npath = 'x'\ntimezone = 'Europe/Pariss'", "an IANA name"),
        ("[[syslog]]\nlisten = '127.0.0.1:1'\ntimezone = 'Mars'", "invalid timezone `Mars`"),
        ("[[http]]\nlisten = '127.0.0.1:1'\ntimezone = 'utc'", "only to [[syslog]]"),
        (
            "[[tail]]\npath = 'x'\ndestination = 'audt'\n[destination.audit]\nto = 'receivers://h/t'",
            "did you mean `audit`?",
        ),
        ("[[syslog]]\nlisten = 'localhost'", "127.0.0.1:4318"),
        ("set = ['lingr=1ms']\n[[tail]]\npath = 'x'", "did you mean `linger`?"),
    ] {
        let (code, _, error) = check(&host, text);
        assert!(code == 2 && error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn spool_defaults_to_the_systemd_state_directory() {
    let spool = |url: &str, variables: &[(&str, &str)], set: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["sidecar", "--to", url, "--http", "127.0.0.1:1", "--check"]);
        command.env("STATE_DIRECTORY", "/state:/other").envs(variables.iter().copied()).args(set);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().next().unwrap().split_once(", spool ").unwrap().1.to_owned()
    };
    let (url, of_url) = ("receivers://host/topic", "receivers://host/topic?spool.dir=/url");
    let variables = [("LOGDRIVE_SPOOL_DIR", "/variable")];
    assert_eq!(spool(url, &[], &[]), "/state");
    assert_eq!(spool(url, &variables, &[]), "/variable");
    assert_eq!(spool(of_url, &variables, &[]), "/url");
    assert_eq!(spool(of_url, &variables, &["--spool", "/flag"]), "/flag");
}

#[test]
fn reload_adds_and_removes_sources_without_duplicates() {
    let mut host = Host::new();
    let (one, two) = (host.log("one.log"), host.log("two.log"));
    [&one, &two].into_iter().for_each(|path| fs::write(path, "first\n").unwrap());
    let file = host.env.file("sidecar.toml");
    let configure = |paths: &[&Path]| {
        fs::write(&file, format!("[[tail]]\nstart = 'beginning'\ntopic = 'a'\npath = {paths:?}"))
            .unwrap();
    };
    configure(&[&one]);
    host.start(&["--config", file.to_str().unwrap()]);
    assert_eq!(host.texts(1), ["first"]);
    configure(&[&two]);
    host.signal("-HUP");
    assert_eq!(host.texts(2), ["first", "first"]);
    configure(&[&one, &two]);
    host.signal("-HUP");
    let mut file = File::options().append(true).open(&one).unwrap();
    file.write_all(b"second\n").unwrap();
    host.record("second");
    assert_eq!(host.record("second")["topic"], "a");
    host.stop();
    assert_eq!(host.records().len(), 3, "{:?}", host.records());
}

#[test]
fn check_shows_the_scheme_and_escapes_file_names() {
    let host = Host::new();
    fs::write(host.log("\x1b[2J.log"), "").unwrap();
    let destination = format!("[destination.b]\nto = 'https://{}/t?name=mine'", host.address);
    let (_, output, warnings) =
        check(&host, &format!("{destination}\n[[tail]]\npath = '{}'", host.pattern()));
    assert!(output.contains("https://") && output.contains(r"\u{1b}[2J.log"), "{output}");
    assert!(warnings.contains("ignoring `name=`"), "{warnings}");
}

#[test]
fn two_destinations_tail_files_under_one_configured_name() {
    let mut host = Host::new();
    let mut config = format!("set = ['name=x']\n[destination.audit]\nto = '{}'\n", host.url());
    for (name, destination) in [("a", ""), ("b", "audit")] {
        let path = host.log(name);
        fs::write(&path, format!("{name}\n")).unwrap();
        config += &format!(
            "[[tail]]\npath = {path:?}\nstart = 'beginning'\ndestination = '{destination}'\n"
        );
    }
    host.start_configured(&config);
    assert_eq!(host.texts(2).len(), 2);
    assert!(host.env.spool_dir().join("x-audit").is_dir());
}

#[test]
fn a_check_prints_ipv6_hosts_in_brackets() {
    let (host, url) = (Host::new(), "receivers://[::1]:9/topic");
    let arguments = ["sidecar", "--check", "--to", url, "--tail", &host.pattern()];
    let output = Command::new(env!("CARGO_BIN_EXE_logdrive")).args(arguments).output().unwrap();
    assert!(output.stdout.starts_with(url.as_bytes()), "{output:?}");
}
