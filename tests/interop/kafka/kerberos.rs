//! GSSAPI against MIT's KDC and Apache Kafka.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use logdrive::{Client, Config, Severity};

use crate::kafka::kdc::{Kdc, Process};
use crate::kafka::peers::{LONG_SESSION, Peer, consume};
use crate::support::peers::{peer_dir, python, scripts_dir};
use crate::support::renewal::{Renewal, assert_exactly_once};
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{ReceiverProcess, process, reserved_address, wait};

const LIFETIME: Duration = Duration::from_secs(8);
const KEYTAB: &str = "sasl.kerberos.keytab=shop";
const CHILD_URL: &str = "KERBEROS_URL";
const FORKS: usize = 100;
/// With this many clients, forks often find a thread in the library.
const CLIENTS_MAX: usize = 10;

/// Starts a broker with the topic `logs`, and returns it with its URL.
fn broker(kdc: &Kdc, session: Duration) -> (Peer, String) {
    let mut command = Command::new(python());
    let options = format!("-Djava.security.krb5.conf={}", kdc.file("krb5.conf"));
    command.arg(scripts_dir().join("kafka_cluster.py")).env("JAVA_TOOL_OPTIONS", options);
    command.arg(peer_dir("kafka-4").join("kafka-4/libs")).arg("1");
    let mut kafka = Peer::start(command.args([
        LONG_SESSION,
        "test.listeners=SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=GSSAPI",
        "sasl.kerberos.service.name=kafka",
        &format!("connections.max.reauth.ms={}", session.as_millis()),
        &format!(
            "listener.name.sasl_plaintext.gssapi.sasl.jaas.config=com.sun.security.auth.module.\
             Krb5LoginModule required useKeyTab=true storeKey=true isInitiator=false \
             keyTab=\"{}\" principal=\"kafka/127.0.0.1@LOGS.TEST\";",
            kdc.file("kafka")
        ),
    ]));

    kafka.execute("create logs 2 1");
    let host = kafka.execute("where SASL_PLAINTEXT");
    (kafka, format!("kafka://{host}/logs?sasl.mechanism=GSSAPI&backoff.max=1s"))
}

fn logdrive(kdc: &Kdc, env: &TestEnv, arguments: &[&str]) -> Command {
    let mut command = kdc.command(env!("CARGO_BIN_EXE_logdrive"));
    command.args(arguments).env("LOGDRIVE_RING_DIR", env.ring_dir());
    command.env("LOGDRIVE_SPOOL_DIR", env.spool_dir());
    command
}

#[track_caller]
fn assert_prints(command: &mut Command, is_success: bool, words: &str) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    println!("{text}");
    assert!(text.contains(words), "{words}");
    assert_eq!(output.status.code().map(|code| code == 0), Some(is_success));
}

#[track_caller]
fn assert_doctor(kdc: &Kdc, url: &str, is_success: bool, words: &str) {
    let env = TestEnv::new();
    assert_prints(&mut logdrive(kdc, &env, &["doctor", url, "--within=1m"]), is_success, words);
}

/// Starts `logdrive ship` with one line, and leaves its input open.
fn start_shipping(kdc: &Kdc, url: &str, line: &str) -> Process {
    let mut command = logdrive(kdc, &kdc.env, &["ship", "--to", url, "--deadline=1m"]);
    let mut ship = Process::start(command.stdin(Stdio::piped()));
    writeln!(ship.0.stdin.as_mut().unwrap(), "{line}").unwrap();
    ship
}

fn run_application(kdc: &Kdc, url: &str, forks: usize) {
    let mut command = kdc.command(std::env::current_exe().unwrap());
    command.args(["kafka::kerberos::child_process", "--exact", "--nocapture"]);
    command.env(CHILD_URL, format!("{url}&ring.dir=rings&spool.dir=spools"));
    assert!(command.env("FORKS", forks.to_string()).status().unwrap().success());
}

#[test]
fn each_line_arrives_once_while_tickets_expire() {
    let mut kdc = Kdc::start();
    kdc.add("brief", "brief", &format!("-maxlife {}s", LIFETIME.as_secs()));
    let (kafka, url) = broker(&kdc, LIFETIME);
    let url = format!("{url}&sasl.kerberos.keytab={}", kdc.file("brief"));
    let config = kdc.file("krb5.conf");

    let renewal = Renewal { url: &url, variables: &[("KRB5_CONFIG", &config)], lifetime: LIFETIME };
    renewal.run(|is_running| kdc.set_running(is_running));

    assert_exactly_once(consume(&kafka.bootstrap, "logs").into_iter().map(|it| it.value).collect());
    assert!(!fs::exists(kdc.file("cache")).unwrap());
}

#[test]
fn every_tool_logs_in_with_a_keytab_or_a_ticket_cache() {
    let kdc = Kdc::start();
    let (kafka, url) = broker(&kdc, Duration::ZERO);
    let with_keytab = format!("{url}&{KEYTAB}&sasl.kerberos.principal=shop@LOGS.TEST");

    assert_doctor(&kdc, &with_keytab, true, "connected to");
    let unknown = format!("{with_keytab}&sasl.kerberos.service_name=other");
    assert_doctor(&kdc, &unknown, false, "check sasl.kerberos.service_name");
    run_application(&kdc, &format!("{with_keytab}&close.deadline=1m"), 0);
    check_relay(&kdc, &with_keytab);

    kdc.run("bin/kinit -k -t shop shop");
    let cache = fs::read(kdc.file("cache")).unwrap();
    check_hanging_kdc(&kdc, &url);
    assert_prints(&mut logdrive(&kdc, &kdc.env, &["cat", &url]), true, "relayed");
    assert_prints(&mut logdrive(&kdc, &kdc.env, &["verify", &url]), false, "set watermarks.topic");
    assert_eq!(fs::read(kdc.file("cache")).unwrap(), cache);

    let mut arrived =
        Vec::from_iter(consume(&kafka.bootstrap, "logs").into_iter().map(|it| it.value));
    arrived.sort();
    assert_eq!(arrived, ["delayed", "last words", "relayed"].map(str::as_bytes));
}

fn check_relay(kdc: &Kdc, url: &str) {
    let address = reserved_address().to_string();
    let env = TestEnv::new();
    let arguments = ["receive", "--listen", &address, "--dir=relay", "--forward", url];
    let _relay = Process::start(&mut logdrive(kdc, &env, &arguments));

    let mut ship = start_shipping(kdc, &format!("receivers://{address}/logs?name=edge"), "relayed");
    assert!(ship.0.wait().unwrap().success());
    wait::until("the relay has delivered", || {
        let output = logdrive(kdc, &env, &["cat", url]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).contains("relayed")
    });
}

/// The ticket cache has no service ticket, so each connection waits for the KDC.
fn check_hanging_kdc(kdc: &Kdc, url: &str) {
    kdc.set_hanging(true);
    let env = TestEnv::new();
    let words = "waiting for the Kerberos KDC";
    assert_prints(&mut logdrive(kdc, &env, &["doctor", url, "--within=5s"]), false, words);

    let dirs = [env.receiver_dir(0)];
    let receiver = ReceiverProcess::start(&dirs[0], &[]);
    let both = format!("{url}&destination.other=receivers://{}/logs", receiver.address);
    let mut ship = start_shipping(kdc, &both, "delayed");
    wait::until("the failure is reported", || {
        let output = logdrive(kdc, &kdc.env, &["doctor", url, "--within=100ms"]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).contains("raise connect.timeout")
    });
    wait::until("the other destination has the line", || cat_lines(&dirs) == [b"delayed"]);

    kdc.set_hanging(false);
    assert!(ship.0.wait().unwrap().success());
}

#[test]
fn a_failed_login_names_its_cause() {
    let mut kdc = Kdc::start();
    let url = format!("kafka://{}/logs?sasl.mechanism=gssapi", reserved_address());
    kdc.run("bin/kinit -k -t shop -c shops shop");
    kdc.add("stale", "stale", "+requires_preauth");
    kdc.run("sbin/kadmin.local cpw -randkey stale");

    for (options, words) in [
        ("name=shop", "run kinit"),
        ("sasl.kerberos.keytab=missing", "No such file"),
        ("sasl.kerberos.keytab=krb5.conf", "key table format"),
        ("sasl.kerberos.keytab=stale", "Preauthentication failed"),
        ("sasl.kerberos.keytab=shop&sasl.kerberos.principal=other", "no suitable keys for other"),
        ("sasl.kerberos.ticket_cache=shops&sasl.kerberos.principal=other", "belongs to \"shop@"),
    ] {
        assert_doctor(&kdc, &format!("{url}&{options}"), false, words);
    }

    let configuration = fs::read_to_string(kdc.file("krb5.conf")).unwrap();
    let (without_realms, _) = configuration.split_once("[realms]").unwrap();
    fs::write(kdc.file("other.conf"), without_realms).unwrap();
    let mut doctor = logdrive(&kdc, &kdc.env, &["doctor", &format!("{url}&{KEYTAB}")]);
    assert_prints(doctor.env("KRB5_CONFIG", "other.conf"), false, "set KRB5_CONFIG");

    kdc.set_running(false);
    let mut doctor = logdrive(&kdc, &kdc.env, &["doctor", &url, "--within=1m"]);
    assert_prints(doctor.env("KRB5_CLIENT_KTNAME", "shop"), false, "Cannot contact any KDC");
}

#[test]
fn a_cached_ticket_is_renewed_in_memory_until_another_replaces_it() {
    let kdc = Kdc::start();
    let url = format!("kafka://{}/logs?sasl.mechanism=gssapi", reserved_address());
    let renewals = |client: &str| {
        let log = fs::read_to_string(kdc.file("kdc.log")).unwrap();
        let is_renewal =
            |line: &&str| ["TGS_REQ", "ISSUE", client].iter().all(|it| line.contains(it));
        // The KDC reads its configuration twice, and so writes each line twice.
        BTreeSet::from_iter(log.lines().filter(is_renewal)).len()
    };
    kdc.run("bin/kinit -l 8s -r 1h -k -t shop shop");
    let cache = fs::read(kdc.file("cache")).unwrap();

    let _ship = start_shipping(&kdc, &url, "waiting");
    wait::until("the copy outlives the original", || renewals("shop@") >= 2);
    assert_eq!(fs::read(kdc.file("cache")).unwrap(), cache);
    assert_doctor(&kdc, &url, false, "has expired; run kinit");

    kdc.run("bin/kinit -l 12s -r 1h -k -t kafka kafka/127.0.0.1");
    wait::until("the new ticket is in use", || renewals("kafka/127.0.0.1@") > 0);
}

#[test]
fn forks_and_exits_are_safe_while_threads_use_the_library() {
    let kdc = Kdc::start();
    let url = format!(
        "kafka://{}/logs?sasl.mechanism=gssapi&{KEYTAB}&credentials.reload_interval=100ms&\
         warnings=false&ring.bytes_max=1MiB",
        reserved_address()
    );
    run_application(&kdc, &format!("{url}&close.deadline=1ms"), FORKS);

    kdc.set_hanging(true);
    run_application(&kdc, &format!("{url}&close.deadline=1s"), 0);
}

/// Exits without closing its clients. Each of its children logs in, and exits likewise.
#[test]
fn child_process() {
    let Ok(url) = std::env::var(CHILD_URL) else { return };
    let forks: usize = std::env::var("FORKS").unwrap().parse().unwrap();
    let mut clients = Vec::new();
    for _ in 0..forks.clamp(1, CLIENTS_MAX) {
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        client.log(Severity::Info, "last words").unwrap();
        clients.push(client);
    }

    let client = &clients[0];
    for number in 0..forks {
        process::wait_for(process::fork(|| {
            client.log(Severity::Info, "child").unwrap();
            if number.is_multiple_of(2) {
                wait::until("a login", || client.stats().sender.credentials_reloads > 0);
            }
            std::process::exit(0)
        }));
    }
    std::process::exit(0);
}
