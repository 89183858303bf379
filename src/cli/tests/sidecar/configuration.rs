//! The configuration file: errors are explained, and changes are reloaded at run time.

use std::fs;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Command;

use crate::Host;
use crate::support::test_env::TestEnv;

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
    let env = TestEnv::new();
    let dir = |name: &str| env.file(name).to_str().unwrap().to_owned();
    let spool = |url: &str, variable: Option<&str>, set: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["sidecar", "--to", url, "--http", "127.0.0.1:1", "--check"]).args(set);
        command.env("STATE_DIRECTORY", format!("{}:/other", dir("state")));
        command.envs(variable.map(|value| ("LOGDRIVE_SPOOL_DIR", value)));
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().next().unwrap().split_once(", spool ").unwrap().1.to_owned()
    };
    let url = "receivers://host/topic";
    let (of_url, variable) = (format!("{url}?spool.dir={}", dir("url")), dir("variable"));
    assert_eq!(spool(url, None, &[]), dir("state"));
    assert_eq!(spool(url, Some(""), &[]), dir("state"));
    assert_eq!(spool(url, Some(&variable), &[]), variable);
    assert_eq!(spool(&of_url, Some(&variable), &[]), dir("url"));
    assert_eq!(spool(&of_url, Some(&variable), &["--spool", &dir("flag")]), dir("flag"));
    assert!(!Path::new(&variable).exists(), "a check creates no directory");
}

#[test]
fn check_and_start_refuse_the_same_files_and_directories() {
    let host = Host::new();
    let (dir, address) = (host.env.disk(), host.address);
    fs::write(dir.join("a-file"), "").unwrap();
    std::os::unix::fs::symlink("nowhere/at-all", dir.join("a-link")).unwrap();
    let (tls, http) = (format!("kafka+tls://{address}/t"), format!("https://{address}/t"));
    let section =
        |number| format!("[[tail]]\npath = 'x'\ndestination = 'b'\ntopic = 't{number}'\n");
    let topics = String::from_iter((0..64).map(section));
    let login = "sasl.mechanism=plain&sasl.username=u";
    let proxy = format!("proxy.url=http://{address}&proxy.username=u");
    let absent = &*format!("cannot read {}", dir.canonicalize().unwrap().join("absent").display());
    for (url, rest, expected) in [
        (format!("{tls}?tls.ca_file=absent"), "", absent),
        (format!("{tls}?tls.ca_file=a-file"), "", "a-file"),
        (format!("{tls}?tls.certificate_file=absent&tls.key_file=absent"), "", absent),
        (format!("{tls}?{login}&sasl.password_file=absent"), "", absent),
        (format!("{tls}?{login}&sasl.password_variable=ABSENT"), "", "`ABSENT`"),
        (format!("{tls}?sasl.mechanism=oauthbearer&sasl.token_file=a-file"), "", "invalid secret"),
        (format!("{http}?http.headers=Key:${{file:/absent}}"), "", "cannot read /absent"),
        (format!("{http}?{proxy}&proxy.password_file=absent"), "", "proxy password"),
        (format!("file://{}", dir.display()), "", "directory"),
        ("file://./a-file/out.log".to_owned(), "", "directory"),
        (host.url(), "set = ['spool.dir=a-file/spool']", "spool.dir="),
        (host.url(), "set = ['spool.dir=a-link']", "spool.dir="),
        (host.url(), "set = ['ring.dir=a-file']", "ring.dir="),
        (host.url(), &topics, "streams"),
    ] {
        let config = format!("[[tail]]\npath = 'x'\n[destination.b]\nto = '{url}'\n{rest}");
        fs::write(dir.join("sidecar.toml"), config).unwrap();
        let run = |more: &[&str]| {
            let mut command = host.command(&["--config", "sidecar.toml"]);
            let output = command.args(more).current_dir(dir).output().unwrap();
            let error = String::from_utf8(output.stderr).unwrap();
            assert_eq!(output.status.code(), Some(2), "{url} {rest}: {error}");
            error
        };
        let error = run(&["--check"]);
        assert!(error.contains("destination `b`: ") && error.contains(expected), "{url}: {error}");
        assert_eq!(run(&[]), error);
    }
}

#[test]
fn check_warns_of_a_missing_discovery_file() {
    let host = Host::new();
    let set = format!("set = ['discovery=file', 'discovery.file={}']", host.log("hosts").display());
    let (code, _, log) = check(&host, &format!("{set}\n[[tail]]\npath = 'x'"));
    assert!(code == 0 && log.contains("WARN discovery.file: cannot read"), "{log}");
}

#[test]
fn commands_ignore_empty_variables_and_remove_quotes() {
    let mut host = Host::new();
    fs::write(host.log("a.log"), "line\n").unwrap();
    let mut command = host.command(&["--tail", &host.pattern(), "--start=beginning"]);
    command.envs(["URL", "NAME", "TOPIC", "FORMAT"].map(|name| (format!("LOGDRIVE_{name}"), "")));
    host.sidecar = Some(command.spawn().unwrap());
    host.record("line");
    assert!(host.env.spool_dir().join("sidecar").is_dir());

    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.arg("spool").env("LOGDRIVE_RING_DIR", host.env.ring_dir());
    command.env("LOGDRIVE_SPOOL_DIR", format!("\"{}\"", host.env.spool_dir().display()));
    let output = command.output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(String::from_utf8_lossy(&output.stdout).contains("sidecar"), "{output:?}");
    assert_eq!(log.matches("LOGDRIVE_SPOOL_DIR is in quotes").count(), 1, "{log}");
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
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    let output = command.args(arguments).arg("--spool").arg(host.env.spool_dir()).output().unwrap();
    assert!(output.stdout.starts_with(url.as_bytes()), "{output:?}");
}

#[test]
fn config_only_checks_without_secrets_or_a_spool() {
    let host = Host::new();
    let (dir, address) = (host.env.disk(), host.address);
    fs::write(dir.join("a-file"), "").unwrap();
    let run = |section: &str, flags: &[&str]| {
        fs::write(dir.join("sidecar.toml"), format!("{section}\n[[tail]]\npath = 'x'")).unwrap();
        let mut command = host.command(&["--config", "sidecar.toml", "--check"]);
        let output = command.args(flags).current_dir(dir).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let to = |query: &str| format!("[destination.b]\nto = 'https://{address}/t?{query}'");

    for section in [
        &to("sasl.mechanism=plain&sasl.username=u&sasl.password_file=absent"),
        &to("http.headers=X-Scope-OrgID:${file:absent}"),
        &format!("[[http]]\nlisten = '{address}'\ntoken_file = 'absent'"),
        "[kubernetes]\nnode = 'a'\ncredentials = 'absent'",
        "[destination.b]\nto = 'file://./a-file/out.log'",
        "set = ['spool.dir=a-file/spool']",
    ] {
        let (code, error) = run(section, &[]);
        assert!(code == 2 && error.contains("--check --config-only"), "{section}: {error}");
        assert_eq!(run(section, &["--config-only"]), (0, String::new()), "{section}");
    }
    for mistake in ["set = ['lingr=1s']", "[[http]]\nlisten = 'a'", "[kubernetes]\nnode = '?'"] {
        let (code, error) = run(mistake, &[]);
        assert!(code == 2 && !error.contains("--config-only"), "{mistake}: {error}");
        assert_eq!(run(mistake, &["--config-only"]), (code, error));
    }
}

#[test]
fn check_warns_of_a_start_pattern_that_matches_no_line() {
    let host = Host::new();
    let tail = format!("[[tail]]\npath = '{}'\nrecords = '^2026-'", host.pattern());
    for (text, warns) in [
        ("a\nb\n", true),
        ("2026-01-01T00:00:00Z stdout F a\n", true),
        ("a\nb\nc\nd\n2026-01-01 e\n", false),
        ("", false),
    ] {
        fs::write(host.log("a.log"), text).unwrap();
        let (_, output, _) = check(&host, &tail);
        assert_eq!(output.contains("no line matches"), warns, "{output}");
    }
}
