//! Syslog over TCP to rsyslog, also behind HAProxy, and to Flume.
//!
//! One of two servers is killed and restarted while lines arrive. No line may be missing, and
//! duplicates are allowed only after a kill.
//!
//! rsyslog is configured to write each line before it reads on, because with a disk queue it may
//! skip stored lines after a kill. Flume uses a disk queue.

use std::collections::HashMap;
use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::support::peers::peer_dir;
use crate::support::scale::scaled;
use crate::support::test_env::TestEnv;
use crate::support::{reserved_address, wait};

/// The server software.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// rsyslog with this input.
    Rsyslog(&'static str),
    Flume,
}

/// A syslog server and its files; killed when dropped.
struct Server {
    kind: Kind,
    dir: PathBuf,
    address: SocketAddr,
    process: Option<Child>,
}

impl Server {
    fn start(kind: Kind, dir: PathBuf) -> Self {
        for folder in ["queue", "out", "checkpoint"] {
            fs::create_dir_all(dir.join(folder)).unwrap();
        }
        let mut server = Self { kind, dir, address: reserved_address(), process: None };
        server.run();
        server
    }

    fn run(&mut self) {
        let (dir, ip, port) = (self.dir.display(), self.address.ip(), self.address.port());
        let configuration = self.dir.join("server.conf");
        let mut command = match self.kind {
            Kind::Rsyslog(input) => {
                peer_dir("rsyslog");
                let text = format!(
                    "global(workDirectory=\"{dir}/queue\" maxMessageSize=\"64k\")\n\
                     main_queue(queue.type=\"Direct\")\n\
                     module(load=\"{input}\")\n\
                     input(type=\"{input}\" address=\"{ip}\" port=\"{port}\")\n\
                     template(name=\"text\" type=\"string\" string=\"%app-name%%msg%\\n\")\n\
                     action(type=\"omfile\" file=\"{dir}/out/lines\" template=\"text\")\n"
                );
                fs::write(&configuration, text).unwrap();
                // A killed process leaves its PID file.
                let _none = fs::remove_file(self.dir.join("pid"));
                let mut command = Command::new("rsyslogd");
                command.arg("-n").arg("-f").arg(&configuration).arg("-i").arg(self.dir.join("pid"));
                command
            }
            Kind::Flume => {
                let libraries = peer_dir("flume").join("flume/libs/*");
                let text = format!(
                    "a.sources = s\na.channels = c\na.sinks = k\n\
                     a.sources.s.type = syslogtcp\na.sources.s.host = {ip}\n\
                     a.sources.s.port = {port}\na.sources.s.channels = c\n\
                     a.channels.c.type = file\na.channels.c.checkpointDir = {dir}/checkpoint\n\
                     a.channels.c.dataDirs = {dir}/queue\n\
                     a.channels.c.fsyncPerTransaction = false\na.sinks.k.type = file_roll\n\
                     a.sinks.k.sink.directory = {dir}/out\na.sinks.k.sink.rollInterval = 0\n\
                     a.sinks.k.channel = c\n"
                );
                fs::write(&configuration, text).unwrap();
                let mut command = Command::new("java");
                command.arg("-cp").arg(libraries).arg("org.apache.flume.node.Application");
                command.args(["--name", "a", "--conf-file"]).arg(&configuration);
                command
            }
        };
        let log = fs::File::create(self.dir.join("log")).unwrap();
        command.stdout(log.try_clone().unwrap()).stderr(log).stdin(Stdio::null());
        self.process = Some(command.spawn().unwrap());
        wait::until("the server listens", || TcpStream::connect(self.address).is_ok());
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// Counts how often each line number was written.
    fn count_lines(&self, counts: &mut HashMap<u64, u64>) {
        for file in fs::read_dir(self.dir.join("out")).unwrap() {
            let text = fs::read_to_string(file.unwrap().path()).unwrap();
            // The last line may be incomplete.
            let whole = text.rfind('\n').map_or("", |end| &text[..end]);
            for line in whole.lines() {
                let number = line.rsplit_once("line ").map(|(_, number)| number.parse());
                let Some(Ok(number)) = number else { panic!("unexpected line {line:?}") };
                *counts.entry(number).or_default() += 1;
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

fn counted(servers: &[Server]) -> HashMap<u64, u64> {
    let mut counts = HashMap::new();
    servers.iter().for_each(|server| server.count_lines(&mut counts));
    counts
}

/// Ships lines to two servers at `place`, and kills the first meanwhile if `kills` is set. Returns
/// the number of duplicates.
fn ship(env: &TestEnv, servers: &mut [Server], place: &str, options: &str, kills: bool) -> u64 {
    let lines = match servers[0].kind {
        Kind::Rsyslog(_) => scaled(10_000, 1_000_000),
        Kind::Flume => scaled(1_000, 10_000),
    };
    let ring_dir = env.ring_dir();
    let url = format!("syslog://{place}/shop?ring.dir={}&{options}", ring_dir.display());
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command
        .args(["ship", "--deadline", "50s", "--to", &url])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped());
    let mut shipping = command.spawn().unwrap();
    let mut input = shipping.stdin.take().unwrap();
    let mut write = |from: u64, to: u64| {
        let text: String = (from..to).map(|number| format!("line {number}\n")).collect();
        input.write_all(text.as_bytes()).unwrap();
    };
    write(0, lines / 2);
    wait::until("lines arrive", || !counted(servers).is_empty());
    if kills {
        servers[0].kill();
    }
    write(lines / 2, lines);
    if kills {
        servers[0].run();
    }
    drop(input);
    let output = shipping.wait_with_output().unwrap();
    let stderr_text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr_text}");
    let mut counts = HashMap::new();
    wait::until("every line is written down", || {
        counts = counted(servers);
        counts.len() as u64 == lines
    });
    let repeated = counts.values().map(|count| count - 1).sum();
    println!("{place}: {lines} lines, missing 0, repeated {repeated}; {}", stderr_text.trim());
    repeated
}

fn pair(env: &TestEnv, kind: Kind) -> Vec<Server> {
    (0..2).map(|number| Server::start(kind, env.receiver_dir(number))).collect()
}

fn places(servers: &[Server]) -> String {
    servers.iter().map(|server| server.address.to_string()).collect::<Vec<_>>().join(",")
}

#[test]
fn rsyslog_gets_every_line_while_one_of_two_is_killed() {
    for input in ["imtcp", "imptcp"] {
        let env = TestEnv::new();
        let mut servers = pair(&env, Kind::Rsyslog(input));
        let place = places(&servers);
        assert_eq!(ship(&env, &mut servers, &place, "", false), 0, "duplicates without a kill");
        servers.iter().for_each(|server| fs::remove_file(server.dir.join("out/lines")).unwrap());
        servers.iter_mut().for_each(|server| {
            server.kill();
            server.run();
        });
        ship(&env, &mut servers, &place, "syslog.framing=lines", true);
    }
}

/// HAProxy closes the client's connection normally even if the server has died.
#[test]
fn rsyslog_behind_haproxy_gets_every_line_while_one_of_two_is_killed() {
    let env = TestEnv::new();
    let mut servers = pair(&env, Kind::Rsyslog("imtcp"));
    let balancer = reserved_address();
    let backends: String = (0..).zip(&servers).fold(String::new(), |text, (number, server)| {
        format!("{text}  server r{number} {} check inter 200ms fall 1 rise 1\n", server.address)
    });
    let text = format!(
        "defaults\n  mode tcp\n  timeout connect 1s\n  timeout client 10m\n  timeout server 10m\n\
         listen syslog\n  bind {balancer}\n{backends}"
    );
    let file = env.file("haproxy.cfg");
    fs::write(&file, text).unwrap();
    peer_dir("haproxy");
    let _balancer = Balancer::start(&file, balancer);
    ship(&env, &mut servers, &balancer.to_string(), "", true);
}

#[test]
fn flume_gets_every_line_while_one_of_two_is_killed() {
    let env = TestEnv::new();
    let mut servers = pair(&env, Kind::Flume);
    let place = places(&servers);
    // With a disk queue, Flume stores about 100 records per second.
    let options = "syslog.framing=lines&batch.records_max=500";
    ship(&env, &mut servers, &place, options, true);
}

/// A running HAProxy; killed when dropped.
struct Balancer(Child);

impl Balancer {
    fn start(file: &Path, address: SocketAddr) -> Self {
        let process = Command::new("haproxy").arg("-db").arg("-f").arg(file).spawn().unwrap();
        wait::until("HAProxy listens", || TcpStream::connect(address).is_ok());
        Self(process)
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}
