//! Agents that send to a sidecar: rsyslog over syslog and RELP, and Flume and curl over HTTP.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use crate::sidecar::peers::libraries;
use crate::support::peers::peer_dir;
use crate::support::process::Running;
use crate::support::sidecar::Host;
use crate::support::{reserved_address, wait};

const LINES: usize = 5_000;

/// The file that rsyslog follows.
const FOLLOWED: &str = "app.log";

fn line(number: usize) -> String {
    format!("line {number} größer")
}

fn append(host: &Host, numbers: std::ops::Range<usize>) {
    let path = host.log(FOLLOWED);
    let mut file = fs::File::options().append(true).create(true).open(path).unwrap();
    file.write_all(numbers.map(|number| line(number) + "\n").collect::<String>().as_bytes())
        .unwrap();
}

/// rsyslog, which does `actions` with each line of [`FOLLOWED`].
fn rsyslog(host: &Host, actions: &str) -> Running {
    peer_dir("rsyslog");
    let dir = host.env.disk();
    let config = dir.join("rsyslog.conf");
    let text = format!(
        "global(workDirectory=\"{}\")\nmodule(load=\"imfile\")\n\
         input(type=\"imfile\" file=\"{}\" tag=\"shop\")\n{actions}",
        dir.display(),
        host.log(FOLLOWED).display(),
    );
    fs::write(&config, text).unwrap();
    let mut command = Command::new("rsyslogd");
    command.env("LD_LIBRARY_PATH", libraries(&peer_dir("rsyslog-relp").join("rsyslog-relp")));
    Running::start(command.arg("-n").arg("-f").arg(config).arg("-i").arg(dir.join("rsyslog.pid")))
}

fn listening(flag: &str, address: SocketAddr) -> Host {
    let mut host = Host::new();
    host.start(&[flag, &address.to_string()]);
    wait::until("it listens", || TcpStream::connect(address).is_ok());
    host
}

#[test]
fn rsyslog_forwards_in_both_framings() {
    let address = reserved_address();
    let mut host = listening("--syslog", address);
    let actions = ["octet-counted", "traditional"].map(|framing| {
        format!(
            "action(type=\"omfwd\" target=\"{}\" port=\"{}\" protocol=\"tcp\" \
             TCP_Framing=\"{framing}\" template=\"RSYSLOG_SyslogProtocol23Format\")\n",
            address.ip(),
            address.port()
        )
    });
    append(&host, 0..LINES);
    let rsyslog = rsyslog(&host, &actions.concat());
    let mut texts = Vec::new();
    wait::until("every line arrives twice", || {
        texts = host.texts(0);
        // rsyslog may forward messages of its own.
        texts.retain(|text| text.starts_with("line "));
        texts.len() >= 2 * LINES
    });
    drop(rsyslog);
    texts.sort();
    let mut expected: Vec<_> =
        (0..LINES).flat_map(|number| [(); 2].map(|()| line(number))).collect();
    expected.sort();
    assert!(texts == expected, "{} lines instead of {}", texts.len(), expected.len());
    host.stop();
}

#[test]
fn rsyslog_loses_nothing_by_relp_when_the_sidecar_is_killed() {
    let address = reserved_address();
    let mut host = listening("--syslog", address);
    append(&host, 0..LINES / 2);
    let module = libraries(&peer_dir("rsyslog-relp").join("rsyslog-relp"));
    let module = module.split(':').map(|dir| format!("{dir}/rsyslog/omrelp.so"));
    let module = module.into_iter().find(|path| fs::exists(path).unwrap()).unwrap();
    let action = format!(
        "module(load=\"{module}\")\n\
         action(type=\"omrelp\" target=\"{}\" port=\"{}\" action.resumeInterval=\"1\" \
         template=\"RSYSLOG_SyslogProtocol23Format\")\n",
        address.ip(),
        address.port()
    );
    let _rsyslog = rsyslog(&host, &action);
    wait::until("lines arrive", || !host.records().is_empty());
    host.signal("-KILL");
    append(&host, LINES / 2..LINES);
    host.start(&["--syslog", &address.to_string()]);
    let expected: BTreeSet<String> = (0..LINES).map(line).collect();
    let mut arrived = Vec::new();
    wait::until("every line is there", || {
        arrived = host.texts(0);
        arrived.iter().cloned().collect::<BTreeSet<_>>().is_superset(&expected)
    });
    // At most one RELP window is sent twice.
    assert!(arrived.len() < LINES + 500, "{} lines", arrived.len());
    let record = host.record(&line(7));
    assert_eq!(record["attributes"]["app"], "shop");
    host.stop();
}

#[test]
fn flume_posts_its_events() {
    const EVENTS: usize = 200;
    let address = reserved_address();
    let mut host = listening("--http", address);
    let config = host.env.file("flume.conf");
    let text = format!(
        "a.sources = s\na.channels = c\na.sinks = k\n\
         a.sources.s.type = seq\na.sources.s.totalEvents = {EVENTS}\na.sources.s.channels = c\n\
         a.channels.c.type = memory\n\
         a.sinks.k.type = http\na.sinks.k.channel = c\na.sinks.k.endpoint = http://{address}/\n\
         a.sinks.k.contentTypeHeader = text/plain\na.sinks.k.acceptHeader = text/plain\n\
         a.sinks.k.defaultBackoff = true\na.sinks.k.defaultRollback = true\n\
         a.sinks.k.backoff.2XX = false\na.sinks.k.rollback.2XX = false\n"
    );
    fs::write(&config, text).unwrap();
    let mut command = Command::new("java");
    command.arg("-cp").arg(peer_dir("flume-http").join("flume-http/libs/*"));
    command.args(["org.apache.flume.node.Application", "--name", "a", "--conf-file"]).arg(config);
    let _flume = Running::start(&mut command);
    assert!(host.texts(EVENTS).into_iter().eq((0..EVENTS).map(|number| number.to_string())));
    host.stop();
}

#[test]
fn curl_retry_succeeds_once_the_spool_has_space() {
    let (mut host, address) = (Host::new(), reserved_address());
    host.receiver = None;
    let listen = address.to_string();
    host.start(&["--http", &listen, "--set", "codec=none", "--set", "spool.bytes_max=16MiB"]);
    wait::until("it listens", || TcpStream::connect(address).is_ok());
    let file = host.env.file("body");
    let post = |number: usize, arguments: &[&str]| {
        let mut curl = Command::new("curl");
        let body = format!("{number} {}", "x".repeat(250_000));
        fs::write(&file, body).unwrap();
        curl.args([
            "--silent",
            "--write-out",
            "%{http_code} %header{retry-after}",
            "--data-binary",
        ]);
        curl.arg(format!("@{}", file.display())).args(arguments).arg(format!("http://{address}/"));
        String::from_utf8(curl.output().unwrap().stdout).unwrap()
    };
    let mut sent = 0;
    wait::until("the spool is full", || {
        // The request that fills the spool would block, so limit its time.
        let answer = post(sent, &["--max-time", "2"]);
        sent += usize::from(answer.starts_with("204"));
        answer.ends_with("503 1")
    });
    host.start_receiver();
    let answer = post(sent, &["--retry", "60"]);
    assert!(answer.ends_with("204 "), "{answer}");
    host.stop();
    let number = |text: String| text.split(' ').next().unwrap().parse::<usize>().unwrap();
    let mut numbers: Vec<_> = host.texts(sent + 1).into_iter().map(number).collect();
    // A request may have been stored after curl timed out.
    numbers.dedup();
    assert!(numbers.into_iter().eq(0..=sent), "{sent} were answered");
}
