//! `cat` and `verify` with `receivers://`.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::support::process::Running;
use crate::support::test_env::{TestEnv, run};
use crate::support::{
    BatchSpec, Client, ReceiverProcess, http_get, logdrive, reserved_address, wait,
};

fn start(env: &TestEnv, index: usize, address: SocketAddr) -> ReceiverProcess {
    ReceiverProcess::start_at(address, &env.receiver_dir(index), &["--consumers"])
}

fn store(address: SocketAddr, topic: &str, first: u64) {
    let batch = BatchSpec::of(first, 10).batch();
    assert_eq!(Client::connect(address).produce(topic, &batch).unwrap().0, 0);
}

fn verify(url: &str, arguments: &[&str]) -> (Option<i32>, Value) {
    let (code, out) = run("verify", &[], &[&[url, "--json"], arguments].concat());
    (code, serde_json::from_slice(&out).unwrap())
}

/// Returns the exit code, the number of lines and standard error.
fn cat(url: &str) -> (Option<i32>, usize, String) {
    let output = logdrive(&["cat", url]);
    let lines = String::from_utf8(output.stdout).unwrap().lines().count();
    (output.status.code(), lines, String::from_utf8(output.stderr).unwrap())
}

#[test]
fn all_receivers_and_topics_are_read_and_one_that_is_down_is_named() {
    let env = TestEnv::new();
    let [one, two] = [reserved_address(), reserved_address()];
    let _first = start(&env, 0, one);
    let second = start(&env, 1, two);
    store(one, "app", 0);
    store(two, "app", 10);
    store(one, "app", 20);
    store(two, "app", 20);
    store(one, "audit", 30);
    let url = format!("receivers://{one},{two}/app");
    assert_eq!(cat(&url), (Some(0), 30, String::new()));
    assert!(cat(&format!("{url}le")).2.contains("no receiver has the topic apple"));
    let (_, stored) = run("verify", &[env.receiver_dir(0), env.receiver_dir(1)], &["--json"]);
    let stored: Value = serde_json::from_slice(&stored).unwrap();
    assert_eq!(verify(&url, &[]).1["instances"], stored["instances"]);

    second.terminate();
    let (code, found) = verify(&url, &[]);
    assert_eq!((code, &found["verdict"]), (Some(3), &json!("unknown")), "{found}");
    assert_eq!([&found["missing"], &found["unchecked"]], [0, 10]);
    assert_eq!(found["unreachable"][0]["source"], two.to_string());
    let (code, lines, stderr) = cat(&url);
    assert!(code == Some(2) && lines == 20 && stderr.contains(&two.to_string()), "{stderr}");
}

#[test]
fn a_receiver_with_two_names_is_read_once() {
    let env = TestEnv::new();
    let receiver = start(&env, 0, SocketAddr::from(([127, 0, 0, 1], 0)));
    let client = env.client(&[receiver.address], "name=shop");
    client.info("paid");
    client.close(wait::TIMEOUT).unwrap();
    let url = format!("receivers://localhost:{},{}/app", receiver.address.port(), receiver.address);
    let (code, found) = verify(&url, &["--since", "1h", "--name", "shop"]);
    assert_eq!((code, &found["records"]), (Some(0), &json!(1)), "{found}");
}

#[test]
fn a_receiver_that_may_not_be_read_is_not_taken_for_an_empty_one() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let url = format!("receivers://{}/app", receiver.address);
    let (_, found) = verify(&url, &[]);
    assert!(found["unreachable"][0]["problem"].as_str().unwrap().contains("--readers"), "{found}");
    assert!(cat(&url).2.contains("--readers"));
}

#[test]
fn a_reader_without_a_login_is_told_to_use_credentials() {
    let env = TestEnv::new();
    let users = env.file("users");
    fs::write(&users, "ada:secret\n").unwrap();
    fs::set_permissions(&users, fs::Permissions::from_mode(0o600)).unwrap();
    let flags = ["--sasl-users", users.to_str().unwrap()];
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &flags);

    let (code, _, stderr) = cat(&format!("receivers://{}/app", receiver.address));
    assert!(code == Some(2) && stderr.contains("requires credentials"), "{stderr}");
}

#[test]
fn damage_is_not_taken_for_compaction() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let _receiver = start(&env, 0, address);
    for first in [0, 10, 20] {
        store(address, "app", first);
    }
    let segment = env.receiver_dir(0).join("app-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(segment, bytes).unwrap();

    let url = format!("receivers://{address}/app");
    let (_, found) = verify(&url, &[]);
    assert_eq!(found["missing"], 10, "{found}");
    assert_eq!(found["damaged"][0]["path"], format!("{address}/app-0/00000000000000000000.log"));
    assert_eq!(cat(&url).0, Some(1));
}

#[test]
fn the_status_page_names_the_hosts_and_receivers_at_fault() {
    let env = TestEnv::new();
    let [up, down, metrics] = [(); 3].map(|()| reserved_address());
    let _receiver = start(&env, 0, up);
    let client = env.client(&[up], "name=shop");
    client.log(logdrive::Severity::Info, vec![0; 1 << 20]).unwrap_err();
    client.close(wait::TIMEOUT).unwrap();

    let url = format!("receivers://{up},{down}/app");
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["verify", &url, "--watch", "--until", "0s", "--metrics", &metrics.to_string()]);
    let _watch = Running::start(command.stdout(Stdio::null()));
    let get = |path| http_get(metrics, path, "*/*").unwrap_or_default();
    let sample = format!("logdrive_verify_source_up{{source=\"{down}\"}} 0\n");
    wait::until("it has a result", || get("/metrics").contains(&sample));

    let found = verify(&url, &[]).1;
    let fault = format!("records lost on {}", found["instances"][0]["host"].as_str().unwrap());
    for text in ["Complete up to", "<td>shop</td><td>LOST", &fault, &format!("cannot read {down}")]
    {
        assert!(get("/").contains(text), "{text}: {}", get("/"));
    }

    let advice = "Refused (record_too_large): raise record.bytes_max";
    let printed = String::from_utf8(crate::support::logdrive(&["verify", &url]).stdout).unwrap();
    assert!(printed.contains(advice) && get("/").contains(advice), "{printed}");
}

#[test]
fn a_watcher_names_a_wiped_receiver_but_not_a_restarted_one() {
    let env = TestEnv::new();
    let [kept, wiped] = [reserved_address(), reserved_address()];
    let dirs = [0, 1].map(|index| env.receiver_dir(index).display().to_string());
    let start_with_job = |index, address| {
        let receiver = start(&env, index, address);
        let client = env.client(&[address], "name=job");
        client.info("done");
        client.close(wait::TIMEOUT).unwrap();
        let uptime = env.receiver_dir(index).join("uptime");
        wait::until("it is up", || fs::metadata(&uptime).is_ok_and(|it| it.len() > 0));
        receiver
    };
    let receivers = [start_with_job(0, kept), start_with_job(1, wiped)];

    let watch = |sources: &[String]| {
        let out = tempfile::NamedTempFile::new().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["verify", "--watch", "--since", "10m", "--until", "0s"]).args(sources);
        let process = Running::start(command.stdout(out.reopen().unwrap()));
        wait::until("it has a result", || fs::read_to_string(&out).unwrap().contains("complete"));
        (process, out)
    };
    let (_remote, remote_out) = watch(&[format!("receivers://{kept},{wiped}/app")]);
    let (_local, local_out) = watch(&dirs);

    for receiver in receivers {
        receiver.terminate();
    }
    fs::remove_dir_all(&dirs[1]).unwrap();
    let _receivers = [start_with_job(0, kept), start_with_job(1, wiped)];

    for (out, name) in [(remote_out, &wiped.to_string()), (local_out, &dirs[1])] {
        let line = format!("UNKNOWN: records may be missing; cannot read {name} (what it stored");
        wait::until(&line, || fs::read_to_string(&out).unwrap().contains(&line));
    }
}
