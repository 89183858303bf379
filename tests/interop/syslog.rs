//! The syslog output against rsyslog and syslog-ng with their default limits.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command};

use logdrive::{Client, Severity};

use crate::support::peers::peer_dir;
use crate::support::test_env::TestEnv;
use crate::support::{reserved_address, wait};

/// Separators in the servers' output files.
const FIELD: &str = "<FIELD>";
const END: &str = "<END>\n";

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

fn rsyslog(env: &TestEnv, address: SocketAddr) -> Server {
    peer_dir("rsyslog");
    let (ip, port, out) = (address.ip(), address.port(), env.file("out"));
    let template = ["%app-name%", "%structured-data%", "%msg%"].join(FIELD) + END;
    let config = format!(
        "module(load=\"imtcp\")\ninput(type=\"imtcp\" address=\"{ip}\" port=\"{port}\" ruleset=\"r\")\n\
         template(name=\"t\" type=\"string\" string={template:?})\n\
         ruleset(name=\"r\") {{ action(type=\"omfile\" file={out:?} template=\"t\") }}\n"
    );
    fs::write(env.memory_file("config"), config).unwrap();
    let mut command = Command::new("rsyslogd");
    Server(command.args(["-n", "-iNONE", "-f"]).arg(env.memory_file("config")).spawn().unwrap())
}

fn syslog_ng(env: &TestEnv, address: SocketAddr, driver: &str, flags: &str) -> Server {
    let root = peer_dir("syslog-ng").join("syslog-ng");
    let (ip, port, out) = (address.ip(), address.port(), env.file("out"));
    let template = ["${PROGRAM}", "${SDATA}", "${MESSAGE}"].join(FIELD) + END;
    let config = format!(
        "@version: current\nlog {{ source {{ {driver}(ip(\"{ip}\") port({port}) use-dns(no) {flags}); }};\n\
         destination {{ file({out:?} template({template:?})); }}; }};\n"
    );
    fs::write(env.memory_file("config"), config).unwrap();
    let arch = format!("lib/{}-linux-gnu", std::env::consts::ARCH);
    let libraries = [root.join("usr/lib/syslog-ng"), root.join("usr").join(&arch), root.join(arch)];
    let mut entries = libraries[0].read_dir().unwrap().map(|entry| entry.unwrap().path());
    let modules = entries.find(|dir| dir.join("libafsocket.so").exists()).unwrap();
    let mut command = Command::new(root.join("usr/sbin/syslog-ng"));
    command.env("LD_LIBRARY_PATH", std::env::join_paths(&libraries).unwrap());
    command.args(["--foreground", "--no-caps", "--module-path"]).arg(modules);
    for (flag, name) in [("-f", "config"), ("-R", "persist"), ("-p", "pid"), ("-c", "control")] {
        command.arg(flag).arg(env.memory_file(name));
    }
    Server(command.spawn().unwrap())
}

/// The lines of the files in `LOGHUB`, if set, and texts around and above the servers' limits.
fn texts() -> Vec<String> {
    let mut texts: Vec<_> = (7_900..8_200).step_by(7).map(|bytes| "x".repeat(bytes)).collect();
    texts.extend(["é".repeat(35_000), "\tat a\n".repeat(1_300) + "end"]);
    texts.push("<11>1 - host forged - - - text\n".repeat(8_000) + "end");
    for file in std::env::var_os("LOGHUB").iter().flat_map(|dir| fs::read_dir(dir).unwrap()) {
        texts.extend(fs::read_to_string(file.unwrap().path()).unwrap().lines().map(str::to_owned));
    }
    texts
}

/// Reassembles the complete records, each as its text followed by its `stack` attribute.
fn read_back(env: &TestEnv) -> Vec<String> {
    let out = fs::read(env.file("out")).unwrap_or_default();
    let out = String::from_utf8_lossy(&out).replace("#012", "\n").replace("#011", "\t");
    let (mut records, mut parts) = (Vec::new(), std::collections::HashMap::<_, Vec<_>>::new());
    for message in out.split_inclusive(END).filter_map(|message| message.strip_suffix(END)) {
        let [app, data, text] = message.split(FIELD).collect::<Vec<_>>()[..] else {
            panic!("{message}")
        };
        assert_eq!(app, "shop", "{message}");
        let value = |name: &str| data.split(&format!(" {name}=\"")).nth(1)?.split('"').next();
        let number = |name| value(name).map_or(1, |number| number.parse::<usize>().unwrap());
        let record = parts.entry(value("id")).or_default();
        record.push((number("part"), text, value("stack").unwrap_or_default()));
        if record.len() == number("parts") {
            record.sort_unstable();
            let (text, stack): (String, String) = record.drain(..).map(|it| (it.1, it.2)).unzip();
            records.push(text + &stack);
        }
    }
    records
}

fn round_trip(options: &str, start: impl Fn(&TestEnv, SocketAddr) -> Server) {
    let (env, address) = (TestEnv::new(), reserved_address());
    let _server = start(&env, address);
    wait::until("the server listens", || TcpStream::connect(address).is_ok());
    let options = format!("ring.full=block&ring.full_deadline=30s&{options}");
    let client = Client::open(&env.url_with_scheme("syslog", &[address], &options)).unwrap();
    let (logger, mut expected) = (client.stream("shop").unwrap(), texts());
    expected.iter().for_each(|text| logger.log(Severity::Info, text).unwrap());
    let stack = "\tat shop.Cart.pay(Cart.java:191)\n".repeat(3_000);
    let attributes: &[(&str, &[u8])] = &[("stack", stack.as_bytes()), ("", b"\xff")];
    logger.log_with(Severity::Error, "payment failed", attributes).unwrap();
    expected.push(format!("payment failed{stack}"));
    client.close(wait::TIMEOUT).unwrap();
    wait::until("all records are written", || read_back(&env).len() >= expected.len());
    let mut found = read_back(&env);
    found.sort();
    expected.sort();
    found.iter().zip(&expected).for_each(|(found, expected)| assert_eq!(found, expected));
    assert_eq!(found.len(), expected.len());
}

#[test]
fn rsyslog_stores_every_record_complete() {
    round_trip("", rsyslog);
}

#[test]
fn syslog_ng_stores_every_record_complete() {
    round_trip("", |env, address| syslog_ng(env, address, "syslog", ""));
}

#[test]
fn the_network_source_of_syslog_ng_stores_every_record_complete() {
    round_trip("syslog.framing=lines", |env, address| {
        syslog_ng(env, address, "network", "flags(syslog-protocol)")
    });
}
