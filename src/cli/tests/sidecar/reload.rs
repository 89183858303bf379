//! A reload takes effect as a whole, or the previous configuration keeps running.

use std::fs::{self, File};
use std::io::Write;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};

use crate::Host;
use crate::support::{ReceiverProcess, certificates, is_ready, reserved_address, wait};

/// A sidecar that follows a file and accepts syslog.
struct Sidecar {
    host: Host,
    syslog: SocketAddr,
    metrics: SocketAddr,
}

impl Sidecar {
    fn new() -> Self {
        let host = Host::new();
        fs::write(host.log("a.log"), "").unwrap();
        Self { host, syslog: reserved_address(), metrics: reserved_address() }
    }

    /// Starts the sidecar with the options in `set`, which are TOML strings.
    fn start(&mut self, set: &str) {
        self.configure(set, "");
        let mut command = self.host.command(&["--metrics", &self.metrics.to_string(), "--config"]);
        command.arg(self.host.env.file("sidecar.toml"));
        command.stderr(File::create(self.host.env.file("stderr")).unwrap());
        self.host.sidecar = Some(command.spawn().unwrap());
        self.assert_collects("at the start");
    }

    fn configure(&self, set: &str, sections: &str) {
        let (files, syslog) = (self.host.pattern(), self.syslog);
        let text = format!(
            "set = [{set}]\n[[tail]]\npath = '{files}'\nstart = 'beginning'\n\
             [[syslog]]\nlisten = '{syslog}'\n{sections}"
        );
        fs::write(self.host.env.file("new.toml"), text).unwrap();
        fs::rename(self.host.env.file("new.toml"), self.host.env.file("sidecar.toml")).unwrap();
    }

    /// Returns the options of a login whose password is in the file `name`.
    fn login(&self, name: &str) -> String {
        let path = self.host.env.file(name);
        format!(
            "'sasl.mechanism=plain', 'sasl.username=u', 'sasl.insecure_cleartext=true', \
             'sasl.password_file={}'",
            path.display()
        )
    }

    /// Restarts the receiver with a user whose password is in the file `password`.
    fn require_login(&mut self) {
        let users = self.host.env.file("users");
        certificates::write(&users, "u:secret\n");
        self.write_password("password");
        self.host.receiver.take().unwrap().terminate();
        self.host.receiver = Some(ReceiverProcess::start_at(
            self.host.address,
            &self.host.env.receiver_dir(0),
            &["--sasl-users", users.to_str().unwrap()],
        ));
    }

    fn write_password(&self, name: &str) {
        certificates::write(&self.host.env.file(name), "secret\n");
    }

    fn log(&self) -> String {
        fs::read_to_string(self.host.env.file("stderr")).unwrap()
    }

    fn wait_for_log(&self, text: &str) {
        wait::until(text, || self.log().contains(text));
    }

    /// Asserts that the sidecar becomes ready, and delivers a line of each source exactly once.
    fn assert_collects(&self, when: &str) {
        wait::until("it is ready", || is_ready(self.metrics) == Some(true));
        let mut file = File::options().append(true).open(self.host.log("a.log")).unwrap();
        writeln!(file, "file {when}").unwrap();
        writeln!(TcpStream::connect(self.syslog).unwrap(), "<14>syslog {when}").unwrap();
        self.host.record(&format!("file {when}"));
        self.host.record(&format!("syslog {when}"));
        let mut texts = self.host.texts(2);
        texts.sort();
        assert!(texts.windows(2).all(|pair| pair[0] != pair[1]), "{texts:?}");
    }

    /// Returns sections that fail only while they start: a second destination for the same address.
    fn conflicting_sections(&self) -> String {
        let (url, syslog) = (self.host.url(), self.syslog);
        format!("[destination.b]\nto = '{url}'\n[[http]]\nlisten = '{syslog}'\ndestination = 'b'")
    }
}

#[test]
fn a_reload_waits_for_a_missing_password_file() {
    let mut sidecar = Sidecar::new();
    sidecar.require_login();
    sidecar.start(&sidecar.login("password"));
    sidecar.configure(&format!("{}, 'topic=new'", sidecar.login("late")), "");
    sidecar.wait_for_log("keeping the previous configuration: cannot read");
    sidecar.assert_collects("after the refusal");
    sidecar.write_password("late");
    sidecar.wait_for_log("configuration reloaded");
    sidecar.assert_collects("after the reload");
    assert_eq!(sidecar.host.record("file after the refusal")["topic"], "logs");
    assert_eq!(sidecar.host.record("file after the reload")["topic"], "new");
}

#[test]
fn a_reload_waits_for_an_address_in_use() {
    let mut sidecar = Sidecar::new();
    sidecar.start("");
    let (old, new) = (sidecar.syslog, reserved_address());
    let other = TcpListener::bind(new).unwrap();
    sidecar.syslog = new;
    sidecar.configure("'topic=new'", "");
    sidecar.wait_for_log(&format!("keeping the previous configuration: syslog {new}"));
    sidecar.syslog = old;
    sidecar.assert_collects("after the refusal");
    // Closing is not enough: a child that another test is spawning shares the socket until exec.
    socket2::SockRef::from(&other).shutdown(Shutdown::Both).unwrap();
    sidecar.wait_for_log("configuration reloaded");
    sidecar.syslog = new;
    sidecar.assert_collects("after the reload");
}

#[test]
fn a_reload_waits_for_checkpoints_in_use() {
    let (mut sidecar, mut other) = (Sidecar::new(), Sidecar::new());
    sidecar.start("");
    other.start("");
    sidecar.configure(&format!("'spool.dir={}'", other.host.env.spool_dir().display()), "");
    sidecar.wait_for_log("keeping the previous configuration: another sidecar holds");
    sidecar.assert_collects("after the refusal");
    other.host.stop();
    sidecar.wait_for_log("configuration reloaded");
}

#[test]
fn a_reload_that_fails_while_it_starts_is_rolled_back() {
    let mut sidecar = Sidecar::new();
    sidecar.start("");
    sidecar.configure("'topic=new'", &sidecar.conflicting_sections());
    sidecar.wait_for_log("returned to the previous configuration: destination `b`");
    sidecar.assert_collects("after the rollback");
    assert_eq!(sidecar.host.record("file after the rollback")["topic"], "logs");
    sidecar.host.stop();
}

#[test]
fn a_destination_without_a_pipeline_is_not_ready_until_it_restarts() {
    let mut sidecar = Sidecar::new();
    sidecar.require_login();
    sidecar.start(&sidecar.login("password"));
    fs::rename(sidecar.host.env.file("password"), sidecar.host.env.file("moved")).unwrap();
    sidecar.configure(&sidecar.login("moved"), &sidecar.conflicting_sections());
    sidecar.wait_for_log("returned to the previous configuration");
    assert_eq!(is_ready(sidecar.metrics), Some(false), "{}", sidecar.log());
    sidecar.write_password("password");
    sidecar.assert_collects("after the restart");
}

#[test]
fn a_reload_moves_an_address_to_another_destination() {
    let mut sidecar = Sidecar::new();
    sidecar.start("");
    let (url, address) = (sidecar.host.url(), reserved_address());
    let sections = format!("[destination.b]\nto = '{url}'\n[[http]]\nlisten = '{address}'\n");
    for (count, destination) in [(1, "destination = 'b'"), (2, "")] {
        sidecar.configure("", &format!("{sections}{destination}"));
        let reloads = || sidecar.log().matches("configuration reloaded").count();
        wait::until("the reload", || reloads() == count);
    }
    assert!(!sidecar.log().contains("ERROR"), "{}", sidecar.log());
}

#[test]
fn a_reload_in_an_outage_loses_no_datagram_and_refuses_no_connection() {
    let mut sidecar = Sidecar::new();
    sidecar.start("'close.deadline=1s'");
    sidecar.host.receiver.take().unwrap().terminate();
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut sent = Vec::new();
    let mut send = || {
        let text = format!("datagram {}", sent.len());
        udp.send_to(format!("<14>{text}").as_bytes(), sidecar.syslog).unwrap();
        sent.push(text);
    };
    send();
    sidecar.configure("'close.deadline=1s', 'codec=none'", "");
    let mut rounds = 0;
    wait::until("it has reloaded", || {
        rounds += 1;
        // Few enough for the kernel's buffer.
        if rounds % 4 == 0 && rounds < 600 {
            send();
            TcpStream::connect(sidecar.syslog).unwrap();
        }
        sidecar.log().contains("configuration reloaded")
    });
    let dir = sidecar.host.env.receiver_dir(0);
    sidecar.host.receiver = Some(ReceiverProcess::start_at(sidecar.host.address, &dir, &[]));
    for text in sent {
        sidecar.host.record(&text);
    }
}

#[test]
fn a_file_that_a_reload_moves_to_another_destination_skips_no_line() {
    let mut sidecar = Sidecar::new();
    sidecar.start("");
    let (other, added) = (sidecar.host.env.file("other.txt"), sidecar.host.env.file("added.txt"));
    fs::write(&other, "").unwrap();
    fs::write(&added, "history\n").unwrap();
    let sections = |name: &str, url: &str, paths: String| {
        format!(
            "[destination.{name}]\nto = '{url}'\n\
             [[tail]]\npath = [{paths}]\ndestination = '{name}'\nstart = 'end'"
        )
    };
    let down = format!("receivers://{}/logs?close.deadline=100ms", reserved_address());
    sidecar.configure("", &sections("old", &down, format!("{other:?}")));
    sidecar.wait_for_log("other.txt: following 1 file");
    fs::write(&other, "before the move\n").unwrap();
    sidecar.configure("", &sections("new", &sidecar.host.url(), format!("{other:?}, {added:?}")));
    sidecar.host.record("before the move");
    sidecar.wait_for_log("added.txt: following 1 file from the end");
}
