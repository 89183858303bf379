//! Common mistakes get a message with the cause and the fix.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Output};
use std::{fs, thread};

use crate::support::endpoint::Endpoint;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, logdrive, reserved_address, wait};

#[track_caller]
fn assert_prints(output: &Output, code: i32, expected: &str) {
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(code) && text.contains(expected),
        "{expected}: {output:?}"
    );
}

fn doctor(env: &TestEnv, scheme: &str, address: SocketAddr) -> Output {
    logdrive(&["doctor", "--within=1m", &env.url_with_scheme(scheme, &[address], "")])
}

#[test]
fn retention_is_logged_and_surprising_values_get_a_warning() {
    for (flag, warns, expected) in [
        ("--keep=30d", false, "INFO retention: deleting segments older than 30 days"),
        ("--keep=6m", false, "older than 6 minutes"),
        ("--keep=6M", true, "--keep 6M deletes records after 6 minutes"),
        ("--keep=60", true, "after 60 seconds"),
        ("--keep=0", true, "deletes all records"),
        ("--keep-bytes=200", true, "below 1MiB"),
        ("--keep-bytes=1MiB", false, "beyond a total of 1048576 bytes"),
    ] {
        let env = TestEnv::new();
        let (code, log) = ReceiverProcess::start(&env.receiver_dir(0), &[flag]).terminate();
        assert!(code == Some(0) && log.contains(expected), "{flag}: {log}");
        assert_eq!(log.contains(" WARN "), warns, "{flag}: {log}");
    }
}

#[test]
fn deletion_by_retention_is_logged_and_explained_by_verify() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let client = env.client(&[receiver.address], "");
    client.info("old");
    client.close(wait::TIMEOUT).unwrap();
    receiver.terminate();
    let segment = dir.join("lines-0/00000000000000000000.log");
    let bytes = fs::metadata(&segment).unwrap().len();
    let receiver = ReceiverProcess::start(&dir, &["--keep-bytes=0"]);
    wait::until("the segment is deleted", || !segment.exists());
    let (_, log) = receiver.terminate();
    assert!(log.contains(&format!("INFO retention: deleted {bytes} bytes")), "{log}");
    assert_prints(&logdrive(&["verify", dir.to_str().unwrap()]), 3, "deletion by retention");
}

#[test]
fn doctor_names_the_source_of_an_unreachable_broker_address() {
    let (env, closed) = (TestEnv::new(), reserved_address());
    let receiver =
        ReceiverProcess::start(&env.receiver_dir(0), &["--advertise", &closed.to_string()]);
    let output = doctor(&env, "kafka", receiver.address);
    assert_prints(&output, 1, "check the address and that the server is running");
    assert_prints(&output, 1, &format!("{closed} is advertised by {}", receiver.address));
}

#[test]
fn doctor_recognizes_tls_and_grpc_ports_and_gives_one_fix() {
    for (greeting, expected) in [
        (&b"\x15\x03\x03\0\x02\x02\x32"[..], "use https or +tls in the URL scheme\n"),
        (b"\0\0\0\x04\0\0\0\0\0", "usually 4318 for OTLP\n"),
    ] {
        let address = reserved_address();
        let listener = TcpListener::bind(address).unwrap();
        let server = thread::Builder::new().spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.write_all(greeting).unwrap();
            let _reset = io::copy(&mut stream, &mut io::sink());
        });
        assert_prints(&doctor(&TestEnv::new(), "otlp", address), 1, expected);
        server.unwrap().join().unwrap();
    }
}

#[test]
fn ship_and_spool_point_to_dead_letters() {
    let server = Endpoint::start(|request| match request.contains("poison") {
        true => (413, "too large".to_owned()),
        false => (200, String::new()),
    });
    let env = TestEnv::new();
    let (input, spool) = (env.file("input"), env.spool_dir());
    fs::write(&input, format!("one\n{}\ntwo\n", "poison".repeat(20_000))).unwrap();
    let options = format!("codec=none&spool.dir={}", spool.display());
    let url = env.url_with_scheme("http", &[server.address], &options);
    let shipped = logdrive(&["ship", "--deadline=1m", "--to", &url, input.to_str().unwrap()]);
    assert_prints(&shipped, 1, "--dead-letters");
    for (spool_dir, ring_dir) in [(&*spool, &*env.ring_dir()), ("".as_ref(), &*spool)] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.env("LOGDRIVE_SPOOL_DIR", spool_dir).env("LOGDRIVE_RING_DIR", ring_dir);
        let output = command.arg("spool").output().unwrap();
        assert_prints(&output, 0, &format!("spool directory: {}\n", spool.display()));
        assert_prints(&output, 0, "\n1 dead letter; see");
    }
}

#[test]
fn usage_errors_suggest_the_fix() {
    let url = format!("kafka://{}/app", reserved_address());
    for (arguments, expected) in [
        (&["receive", "--retention", "3d"][..], "'--keep'"),
        (&["sidecar", "--tail", "a.log", "b.log"], "quote the glob"),
        (&["ship", "--to", "url_IS_UNDEFINED"], "no scheme in `url_IS_UNDEFINED`"),
        (&["ship", "--to", "host/token"], "no scheme; expected"),
        (&["ship", "--to", &url.replace("//", "//SSL://")], "has its own scheme"),
        (&["ship", "--to", &url, "--set=compression.type=lz4"], "did you mean `codec`?"),
        (&["ship", "--to", &url, "--set=security.protocol=SSL"], "docs/migration.md"),
    ] {
        assert_prints(&logdrive(arguments), 2, expected);
    }
}

#[test]
fn man_pages_show_values_and_verbatim_examples() {
    let page = logdrive(&["man", "drain"]);
    assert_prints(&page, 0, ".nf\nlogdrive drain [OPTIONS] [DIR]\n");
    assert_prints(&page, 0, ".SH EXAMPLES\n.nf\nlogdrive drain ");
}
