//! The ends of instances, and the answer of `verify` after a close, an outage, a kill and a reboot.

use std::fs::{self, File};
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use logdrive::{Client, Code, Config, Severity};
use serde_json::{Value, json};

use crate::support::scripted::ScriptedReceiver;
use crate::support::test_env::{TestEnv, cat, cat_lines, run, verify_status};
use crate::support::{ReceiverProcess, logdrive, process, reserved_address, timing, wait};

const ALL_CLEAR: &str = "complete: nothing missing, nothing damaged";
const SCHEMES: [&str; 2] = ["receivers", "kafka"];

/// A host with the service `shop`, and a receiver that can be stopped.
struct Site {
    env: TestEnv,
    address: SocketAddr,
    url: String,
    receiver: Option<ReceiverProcess>,
}

impl Site {
    fn new(scheme: &str) -> Self {
        Self::at(scheme, reserved_address())
    }

    fn at(scheme: &str, address: SocketAddr) -> Self {
        let env = TestEnv::new();
        let options = format!("name=shop&spool.dir={}", env.spool_dir().display());
        let url = env.url_with_scheme(scheme, &[address], &options);
        let mut site = Self { env, address, url, receiver: None };
        site.start_receiver();
        site
    }

    fn dir(&self) -> PathBuf {
        self.env.receiver_dir(0)
    }

    fn start_receiver(&mut self) {
        self.receiver = Some(ReceiverProcess::start_at(self.address, &self.dir(), &[]));
    }

    fn kill_receiver(&mut self) {
        self.receiver.take().unwrap().kill();
    }

    /// Opens a client, and delivers `count` records.
    fn client(&self, count: u32) -> Client {
        let client = open(&self.url, count);
        client.flush(wait::TIMEOUT).unwrap();
        client
    }

    /// Kills a process once the receiver has its only record.
    fn run_and_kill(&self) {
        let before = cat_lines(&[self.dir()]).len();
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["ship", "--to", &self.url]).stdin(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.as_mut().unwrap().write_all(b"killed\n").unwrap();
        wait::until("it has arrived", || cat_lines(&[self.dir()]).len() > before);
        wait::until("its name has", || !self.verify(&[]).0.contains("\n-  "));
        child.kill().unwrap();
        child.wait().unwrap();
    }

    fn reboot(&self) {
        fs::remove_dir_all(self.env.ring_dir()).unwrap();
    }

    fn drain(&self) {
        let spool = self.env.spool_dir();
        let drained = logdrive(&["drain", spool.to_str().unwrap(), "--to", &self.url]);
        assert!(drained.status.success(), "{drained:?}");
        self.env.assert_no_slots(&spool);
    }

    fn verify(&self, arguments: &[&str]) -> (String, Option<i32>) {
        let (code, out) = run("verify", &[self.dir()], arguments);
        (String::from_utf8(out).unwrap(), code)
    }

    /// Checks the verdict as JSON, as text and as the exit codes. Returns the JSON.
    #[track_caller]
    fn assert_verdict(&self, verdict: &str) -> Value {
        let (text, code) = self.verify(&["--name", "shop"]);
        let (json, strict_code) = self.verify(&["--name", "shop", "--json", "--strict"]);
        let json: Value = serde_json::from_str(&json).unwrap();
        assert_eq!(json["verdict"], verdict, "{text}");
        let is_complete = verdict == "complete";
        assert_eq!(json["complete"], is_complete);
        assert_eq!([code, strict_code], [Some(verify_status(verdict)); 2]);
        assert_eq!(text.lines().last().unwrap().starts_with("complete: "), is_complete, "{text}");
        let is_all_clear = is_complete && json["downtimes"] == json!([]);
        assert_eq!(text.ends_with(&format!("\n{ALL_CLEAR}\n")), is_all_clear, "{text}");
        json
    }
}

fn open(url: &str, count: u32) -> Client {
    let client = Client::start(&Config::from_url(url).unwrap()).unwrap();
    log(&client, count);
    client
}

fn log(client: &Client, count: u32) {
    for number in 0..count {
        client.log(Severity::Info, format!("line {number}")).unwrap();
    }
}

/// Closes a client whose receiver is down, so that its backlog stays.
fn close_in_outage(client: Client) {
    let error = client.close(Duration::from_millis(50)).unwrap_err();
    assert_eq!(error.code(), Code::DeadlineExceeded);
}

fn verdict_of(dirs: &[PathBuf]) -> Value {
    serde_json::from_slice::<Value>(&run("verify", dirs, &["--json"]).1).unwrap()["verdict"].take()
}

#[test]
fn a_close_tells_the_end_and_adds_no_record() {
    for scheme in SCHEMES {
        let mut site = Site::new(scheme);
        let client = site.client(3);
        client.stream("audit").unwrap().info("last");
        client.close(wait::TIMEOUT).unwrap();
        site.kill_receiver();
        site.env.assert_no_slots(&site.env.spool_dir());
        let verified = site.assert_verdict("complete");
        let lines = String::from_utf8(cat(&[site.dir()], &["--format", "line"])).unwrap();
        assert_eq!((lines.lines().count(), &verified["records"]), (4, &json!(4)));
        let instance = &verified["instances"][0];
        let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
        assert_eq!([&instance["name"], &instance["host"]], ["shop", host.trim()]);
        assert_eq!((&instance["end"], &instance["expected"]), (&json!("known"), &Value::Null));
        let last_time = instance["last_time"].as_str().unwrap();
        assert!(lines.contains(&format!("{last_time} INFO last")), "{last_time}: {lines}");

        fs::remove_dir_all(site.dir().join("audit-0")).unwrap();
        let verified = site.assert_verdict("incomplete");
        assert_eq!(verified["instances"][0]["gaps"], json!([{"first": 3, "count": 1}]));
        let remarks = logdrive(&["cat", site.dir().to_str().unwrap()]).stderr;
        let remarks = String::from_utf8(remarks).unwrap();
        assert!(remarks.contains(": 1 record missing in 1 gap after "), "{remarks}");
    }
}

#[test]
fn the_end_of_a_killed_process_is_unknown_until_it_is_drained() {
    for scheme in SCHEMES {
        let site = Site::new(scheme);
        site.client(1).close(wait::TIMEOUT).unwrap();
        site.run_and_kill();
        assert_eq!(site.assert_verdict("unknown")["unknown_ends"], 1);
        let (text, _) = site.verify(&[]);
        let advice = "`logdrive spool --name shop`, and then `logdrive drain --name shop`";
        assert!(text.contains(advice) && text.ends_with("1 of 2 instances is unknown\n"), "{text}");
        let mut advised = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        advised.args(["drain", "--name", "shop"]).arg(site.env.spool_dir());
        assert!(advised.status().unwrap().success());
        assert_eq!(site.assert_verdict("complete")["instances"].as_array().unwrap().len(), 2);
    }
}

#[test]
fn rings_that_a_reboot_took_leave_the_end_unknown() {
    let site = Site::new("receivers");
    site.run_and_kill();
    site.reboot();
    site.drain();
    assert_eq!(site.assert_verdict("unknown")["instances"][0]["end"], "rings_lost");
}

#[test]
fn a_recovered_end_outlasts_an_outage_and_a_reboot() {
    let mut site = Site::new("receivers");
    site.run_and_kill();
    site.kill_receiver();
    // The second process takes the end over from the slot of the first.
    for _ in 0..2 {
        let client = open(&site.url, 0);
        wait::until("the orphan is gone", || {
            let sender = client.stats().sender;
            sender.adoption_done && sender.adopted_slots == 0
        });
        client.close(wait::TIMEOUT).unwrap();
        assert_eq!(site.env.slots(&site.env.spool_dir()).len(), 1);
        site.reboot();
    }
    site.start_receiver();
    site.drain();
    site.assert_verdict("complete");
}

#[test]
fn a_backlog_of_a_closed_client_keeps_its_end_through_a_reboot() {
    for is_spool_lost in [false, true] {
        let mut site = Site::new("receivers");
        let client = site.client(200);
        site.kill_receiver();
        log(&client, 800);
        close_in_outage(client);
        site.reboot();
        if is_spool_lost {
            fs::remove_dir_all(site.env.spool_dir()).unwrap();
        }
        site.start_receiver();
        site.client(1).close(wait::TIMEOUT).unwrap();
        let (verdict, records) = if is_spool_lost { ("unknown", 201) } else { ("complete", 1001) };
        assert_eq!(site.assert_verdict(verdict)["records"], records);
    }
}

#[test]
fn timed_a_close_neither_fails_nor_waits_long_for_a_receiver_that_is_down() {
    for (signal, limit) in [("KILL", 400), ("STOP", 2_500)] {
        let mut site = Site::new("receivers");
        let client = site.client(1);
        process::signal(site.receiver.as_ref().unwrap().id(), signal);
        let clock = logdrive::internals::testing::clock::Clock::start();
        let start = clock.moment();
        client.close(wait::TIMEOUT).unwrap();
        let took = clock.moment().since(start);
        timing::assert_limit(took < Duration::from_millis(limit), &format!("waited {took:?}"));
        site.kill_receiver();
        site.start_receiver();
        site.assert_verdict("unknown");
        site.drain();
        site.assert_verdict("complete");
    }
}

#[test]
fn a_backlog_for_a_mistyped_address_is_no_all_clear() {
    let site = Site::new("receivers");
    let mistyped = site.url.replace(&site.address.to_string(), &reserved_address().to_string());
    close_in_outage(open(&mistyped, 100));
    site.client(1).close(wait::TIMEOUT).unwrap();
    site.assert_verdict("unknown");
    site.drain();
    assert_eq!(site.assert_verdict("complete")["records"], 101);
}

#[test]
fn a_run_on_this_host_counts_only_for_its_own_receivers() {
    let mut site = Site::new("receivers");
    site.client(1).close(wait::TIMEOUT).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.arg("verify").arg(site.dir()).env("LOGDRIVE_SPOOL_DIR", site.env.spool_dir());
    command.env("LOGDRIVE_RING_DIR", site.env.ring_dir());
    let mut assert_last_line = |code, line: &str| {
        let output = command.output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.code() == Some(code) && text.trim_end().ends_with(line), "{text}");
    };

    let other = site.url.replace(&site.address.to_string(), &reserved_address().to_string());
    close_in_outage(open(&other, 10));
    assert_last_line(0, ALL_CLEAR);

    site.kill_receiver();
    close_in_outage(open(&site.url, 10));
    assert_last_line(3, "the end of 1 of 2 instances is unknown");
}

#[test]
fn a_run_on_this_host_counts_under_another_name_or_spelling_of_the_address() {
    for is_renamed in [true, false] {
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut site = Site::at("receivers", address);
        site.client(1).close(wait::TIMEOUT).unwrap();
        site.kill_receiver();
        let _silent = TcpListener::bind(address).unwrap();

        let url = match is_renamed {
            true => site.url.replace("name=shop", "name=cart"),
            false => site.url.replace(&site.address.ip().to_string(), "localhost"),
        };
        close_in_outage(open(&url, 10));

        let mut verify = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        verify.arg("verify").arg(site.dir()).env("LOGDRIVE_RING_DIR", site.env.ring_dir());
        let output = verify.output().unwrap();
        assert_eq!(output.status.code(), Some(3), "{url}: {output:?}");
    }
}

#[test]
fn a_refused_call_is_a_loss() {
    let site = Site::new("receivers");
    let client = site.client(1);
    assert_eq!(client.log(Severity::Info, vec![0; 1 << 20]), Err(Code::RecordTooLarge));
    client.close(wait::TIMEOUT).unwrap();
    let verified = site.assert_verdict("lost");
    assert_eq!((&verified["records"], &verified["refused"]), (&json!(1), &json!(1)));
    assert!(site.verify(&[]).0.ends_with("\n1 record was REFUSED\n"));
}

#[test]
fn truncated_rings_leave_the_end_unknown() {
    let site = Site::new("receivers");
    let client = site.client(1);
    let arena = site.env.slots(&site.env.ring_dir()).remove(0).join("arena");
    File::options().write(true).open(&arena).unwrap().write_all(&[0; 8]).unwrap();
    wait::until("it is replaced", || fs::read(&arena).is_ok_and(|it| it.starts_with(b"LDRING")));
    client.close(wait::TIMEOUT).unwrap();
    assert_eq!(site.assert_verdict("unknown")["instances"][0]["end"], "rings_lost");
}

#[test]
fn each_receiver_of_each_destination_learns_the_end() {
    let env = TestEnv::new();
    let dirs = [0, 1, 2].map(|number| env.receiver_dir(number));
    let receivers = dirs.each_ref().map(|dir| ReceiverProcess::start(dir, &[]));
    let [first, second, other] = receivers.each_ref().map(|receiver| receiver.address);
    let options = format!("name=shop&destination.copy=receivers://{other}/lines");
    let client = open(&env.url(&[first, second], &options), 1);
    wait::until("both are connected", || {
        client.stats().sender.receivers.iter().filter(|it| it.is_connected).count() == 2
    });
    client.close(wait::TIMEOUT).unwrap();
    assert_eq!([verdict_of(&dirs[..2]), verdict_of(&dirs[2..])], ["complete"; 2]);
    let without = dirs[..2].iter().find(|dir| !dir.join("lines-0").exists()).unwrap();
    wait::until("it has the end too", || verdict_of(std::slice::from_ref(without)) == "incomplete");
}

fn start_relay(site: &Site, address: SocketAddr, next: &str, mode: &str) -> ReceiverProcess {
    let rings = site.env.file("relay-rings");
    let next = format!("{next}?backoff.min=5ms&backoff.max=200ms&ring.dir={}", rings.display());
    let flags = ["--forward", &next, "--forward-ack", mode];
    ReceiverProcess::start_at(address, &site.env.file("relay"), &flags)
}

#[test]
fn an_end_passes_a_relay_even_if_that_is_killed_in_an_outage() {
    for mode in ["delivered", "stored"] {
        let (mut site, address) = (Site::new("receivers"), reserved_address());
        let next = format!("receivers://{}", site.address);
        let relay = start_relay(&site, address, &next, mode);
        site.url = site.url.replace(&site.address.to_string(), &address.to_string());
        site.client(2).close(wait::TIMEOUT).unwrap();
        wait::until("it has arrived", || verdict_of(&[site.dir()]) == "complete");
        let client = site.client(3);
        wait::until("they have arrived", || cat_lines(&[site.dir()]).len() == 5);
        site.kill_receiver();
        client.close(wait::TIMEOUT).unwrap();
        // On a busy machine, the close may not have waited for the relay.
        site.drain();
        relay.kill();
        site.start_receiver();
        site.assert_verdict("unknown");
        let _relay = start_relay(&site, address, &next, mode);
        wait::until("it has arrived", || verdict_of(&[site.dir()]) == "complete");
        assert_eq!(site.assert_verdict("complete")["records"], 5);
    }
}

/// The scripted server stands for a Kafka broker and for an older receiver.
#[test]
fn a_server_that_takes_no_ends_gets_none_and_no_slot_stays() {
    for scheme in SCHEMES {
        let (mut site, server) = (Site::new(scheme), ScriptedReceiver::start(&[], 0));
        let (direct, address) = (site.url.clone(), reserved_address());
        let relay =
            start_relay(&site, address, &format!("{scheme}://{}", server.address), "stored");
        for to in [server.address, address] {
            site.url = direct.replace(&site.address.to_string(), &to.to_string());
            site.client(1).close(wait::TIMEOUT).unwrap();
        }
        assert_eq!(relay.terminate().0, Some(0));
        assert_eq!(server.stored(), [b"line 0"; 2]);
        site.env.assert_no_slots(&site.env.file("relay"));
        site.env.assert_no_slots(&site.env.spool_dir());
    }
}

#[test]
fn retention_deletes_ends_after_their_records() {
    let mut site = Site::new("receivers");
    site.client(1).close(wait::TIMEOUT).unwrap();
    site.kill_receiver();
    let files =
        |dir: &Path| Vec::from_iter(fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()));
    let (ends, partition) = (site.dir().join("ends"), site.dir().join("lines-0"));
    let segment = files(&partition).remove(0);
    File::create(partition.join("00000000000000000001.log")).unwrap();
    let old = SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 30);
    for file in [&segment, &files(&ends)[0]] {
        File::open(file).unwrap().set_modified(old).unwrap();
    }
    let _receiver = ReceiverProcess::start(&site.dir(), &["--keep", "1d"]);
    wait::until("the records are deleted", || !segment.exists());
    assert_eq!(verdict_of(&[site.dir()]), "empty", "nothing is missing");
    wait::until("the end is deleted", || files(&ends).is_empty());
}

#[test]
fn a_name_selects_its_instances_and_complete_ones_share_a_row() {
    let site = Site::new("receivers");
    assert_eq!(site.verify(&[]).1, Some(3), "an empty directory");
    for _ in 0..21 {
        site.client(2).close(wait::TIMEOUT).unwrap();
    }
    let running = open(&site.url.replace("name=shop", "name=cart"), 1);
    running.flush(wait::TIMEOUT).unwrap();
    site.assert_verdict("complete");
    let (text, code) = site.verify(&[]);
    let rows = Vec::from_iter(text.lines().skip(3).take_while(|line| !line.is_empty()));
    assert_eq!((code, rows.len()), (Some(0), 2), "{text}");
    assert!(rows[0].starts_with("cart ") && rows[0].contains(" running "), "{text}");
    assert!(rows[1].contains(" 21 instances ") && rows[1].contains(" 42 "), "{text}");
    let misspelled = logdrive(&["verify", "--name", "shpo", site.dir().to_str().unwrap()]);
    let message = String::from_utf8(misspelled.stderr).unwrap();
    assert_eq!(misspelled.status.code(), Some(3));
    assert!(message.contains("no client is named shpo, only cart, shop"), "{message}");
}

#[test]
fn a_backlog_that_an_edit_has_left_behind_prevents_the_all_clear() {
    for is_spool_moved in [false, true] {
        let site = Site::new("receivers");
        let mistyped = site.url.replace(&site.address.to_string(), &reserved_address().to_string());
        close_in_outage(open(&mistyped, 10));
        site.reboot();
        let mut config = Config::from_url(&site.url).unwrap();
        if is_spool_moved {
            config.set("spool.dir", site.env.file("moved").to_str().unwrap()).unwrap();
        } else {
            config.set("url", &format!("file://{}", site.env.file("log").display())).unwrap();
            config.set("destination.central", &format!("receivers://{}/t", site.address)).unwrap();
        }
        let client = Client::start(&config).unwrap();
        log(&client, 1);
        client.close(wait::TIMEOUT).unwrap();
        site.assert_verdict("unknown");
    }
}

#[test]
fn a_last_segment_that_is_gone_after_a_reboot_is_a_reported_loss() {
    let mut site = Site::new("receivers");
    site.kill_receiver();
    close_in_outage(open(&site.url, 10));
    site.reboot();
    let slot = site.env.slots(&site.env.spool_dir()).pop().unwrap();
    for file in fs::read_dir(slot).unwrap().map(|entry| entry.unwrap().path()) {
        if file.extension().is_some_and(|extension| extension == "seg") {
            fs::remove_file(file).unwrap();
        }
    }
    site.start_receiver();
    let drained = logdrive(&["drain", site.env.spool_dir().to_str().unwrap(), "--name", "shop"]);
    assert_eq!(drained.status.code(), Some(1), "{drained:?}");
    assert_eq!(site.assert_verdict("lost")["lost"], 10);
    let remarks = logdrive(&["cat", site.dir().to_str().unwrap()]).stderr;
    let remarks = String::from_utf8(remarks).unwrap();
    assert!(remarks.contains(": 10 records missing in 1 gap\n"), "{remarks}");
}
