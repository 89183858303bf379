//! Finding, reading and delivering a service's backlog by its name, after a kill, a reboot or a
//! change of its URL.

use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use logdrive::{Client, Config, Severity, Warning, WarningKind};

use crate::endpoints::with_status;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::wait::{self, TIMEOUT};
use crate::support::{ReceiverProcess, process, reserved_address};

const BINARY: &str = env!("CARGO_BIN_EXE_logdrive");
/// A relative `spool.dir` that the shell must not interpret.
const ODD_DIR: &str = "it's a $spool";

/// A service with a name and directories of its own.
struct Service {
    env: TestEnv,
    name: String,
}

impl Service {
    fn new() -> Self {
        let env = TestEnv::new();
        let unique = env.disk().file_name().unwrap().to_str().unwrap().replace('.', "");
        Self { env, name: format!("shop{unique}") }
    }

    /// Runs a shell script as the service's user would, in another directory than the service's.
    fn shell(&self, script: &str) -> Output {
        let dir = Path::new(BINARY).parent().unwrap().display();
        let path = format!("{dir}:{}", std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).env("PATH", path).env("NAME", &self.name).current_dir("/");
        shell.env("LOGDRIVE_RING_DIR", self.env.ring_dir()).output().unwrap()
    }

    /// Returns what a script prints on both streams, and checks its exit code.
    #[track_caller]
    fn says(&self, script: &str, code: i32) -> String {
        let output = self.shell(script);
        assert_eq!(output.status.code(), Some(code), "{script}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn open(&self, url: &str) -> (Client, mpsc::Receiver<Warning>) {
        let mut config = Config::from_url(url).unwrap();
        config.set("name", &self.name).unwrap();
        config.set("ring.dir", self.env.ring_dir().to_str().unwrap()).unwrap();
        let (sender, warnings) = mpsc::channel();
        config.on_warning(move |warning| sender.send(warning.clone()).unwrap());
        (Client::start(&config).unwrap(), warnings)
    }

    /// Runs the service without a record, and returns its warnings.
    fn run(&self, url: &str) -> Vec<Warning> {
        let (client, warnings) = self.open(url);
        client.close(TIMEOUT).unwrap();
        warnings.try_iter().collect()
    }

    /// Logs [`lines`] while a server is down, and closes the client. Returns the last warning.
    fn leave_backlog(&self, url: &str) -> Warning {
        let (client, warnings) = self.open(url);
        lines().iter().for_each(|line| client.info(line));
        wait::until("they are spooled", || self.waiting().contains("waiting  3 records"));
        client.close(Duration::from_millis(100)).unwrap_err();
        warnings.try_iter().filter(|it| it.kind == WarningKind::Undelivered).last().unwrap()
    }

    /// Starts a process that logs the lines of its standard input.
    fn ship(&self, url: &str, flags: &[&str]) -> Child {
        let mut ship = Command::new(BINARY);
        ship.args(["ship", "--to", url]).args(flags);
        ship.env("LOGDRIVE_NAME", &self.name).env("LOGDRIVE_RING_DIR", self.env.ring_dir());
        ship.current_dir(self.env.disk()).stdin(Stdio::piped()).spawn().unwrap()
    }

    /// Kills `ship` once its `counter` includes all of [`lines`].
    fn kill_when_counted(&self, mut ship: Child, counter: &str) {
        let search = format!("grep -q '\"{counter}\":3' $LOGDRIVE_RING_DIR/$NAME/@figures/*");
        wait::until("all lines are counted", || self.shell(&search).status.success());
        ship.kill().unwrap();
        ship.wait().unwrap();
    }

    /// Kills a process that has the first of [`lines`] in its spool and the others in its rings.
    fn kill_with_backlog(&self, url: &str) {
        let mut ship = self.ship(url, &["--set", "linger=10s", "--set", "batch.bytes=4KiB"]);
        let mut input = ship.stdin.take().unwrap();
        writeln!(input, "{}", lines()[0]).unwrap();
        wait::until("it fills a batch", || self.waiting().contains("waiting  1 records"));
        writeln!(input, "{}", lines()[1..].join("\n")).unwrap();
        self.kill_when_counted(ship, "accepted");
    }

    /// Kills a process that has all of [`lines`] in its spool.
    fn kill_with_empty_rings(&self, url: &str) {
        let mut ship = self.ship(url, &[]);
        let mut input = ship.stdin.take().unwrap();
        writeln!(input, "{}", lines().join("\n")).unwrap();
        self.kill_when_counted(ship, "stored");
    }

    fn reboot(&self) {
        fs::remove_dir_all(self.env.ring_dir()).unwrap();
    }

    fn waiting(&self) -> String {
        String::from_utf8(self.shell("logdrive spool --name $NAME").stdout).unwrap()
    }

    fn has_marker(&self) -> bool {
        self.shell("ls /var/tmp/logdrive-$(id -u)/shadows/$NAME@*").status.success()
    }

    /// Delivers one record, so that the receiver has a run that is complete.
    fn run_completely(&self, address: SocketAddr) {
        let _receiver = self.receiver(address);
        let (client, _warnings) = self.open(&server(address));
        client.info("before");
        client.close(TIMEOUT).unwrap();
    }

    /// Returns the last line of a strict `verify`, on this host or on one without the slots.
    fn verdict(&self, is_on_host: bool) -> String {
        let elsewhere = if is_on_host { "" } else { "LOGDRIVE_RING_DIR=/nowhere" };
        let dir = self.env.receiver_dir(0);
        let verify = format!("{elsewhere} logdrive verify --strict {} | tail -n 1", dir.display());
        self.says(&verify, 0)
    }

    fn receiver(&self, address: SocketAddr) -> ReceiverProcess {
        ReceiverProcess::start_at(address, &self.env.receiver_dir(0), &[])
    }

    fn received(&self) -> Vec<String> {
        let lines = cat_lines(&[self.env.receiver_dir(0)]).into_iter();
        lines.map(|line| String::from_utf8(line).unwrap()).collect()
    }

    fn file(&self) -> String {
        format!("file://{}", self.env.file("app.log").display())
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.shell("cd /var/tmp/logdrive-$(id -u) && rm -f $NAME@* shadows/$NAME@*");
    }
}

/// The first one fills a batch, even if it is compressed.
fn lines() -> [String; 3] {
    ["first ".repeat(20_000), "second".to_owned(), "third".to_owned()]
}

fn server(address: SocketAddr) -> String {
    format!("receivers://{address}/app")
}

/// Returns the last command that a message suggests.
fn command_in(message: &str) -> &str {
    message.rsplit('`').nth(1).unwrap()
}

#[test]
fn a_run_in_an_outage_reads_only_some_of_many_spools_and_later_delivers_all_in_order() {
    // More than 64 slots get an index.
    const RUNS: usize = 70;
    let (service, address) = (Service::new(), reserved_address());
    let url = format!("kafka://{address}/app?backoff.max=100ms");
    let start = |number: usize| {
        let (client, warnings) = service.open(&url);
        client.log_keyed(Severity::Info, "key", number.to_string(), &[]).unwrap();
        wait::until("its record is spooled", || {
            let sender = client.stats().sender;
            sender.stored > sender.adopted_stored
        });
        (client, warnings)
    };
    for number in 0..RUNS {
        let (client, warnings) = start(number);
        client.close(Duration::ZERO).unwrap_err();

        // Once spools stay unread, the warning must not pass its count for the total.
        let left = warnings.try_iter().find(|it| it.kind == WarningKind::Undelivered).unwrap();
        assert!(number < RUNS - 1 || left.message.starts_with("left at least"), "{left:?}");
    }

    let (client, _warnings) = start(RUNS);
    wait::until("the oldest are adopted", || client.stats().sender.adopted_stored >= 16);
    client.flush(Duration::from_millis(300)).unwrap_err();
    // It reads the 16 oldest, and the latest if that still has its rings.
    assert!(client.stats().sender.adopted_stored <= 17 && !client.adoption_done());

    let _receiver = service.receiver(address);
    client.close(TIMEOUT).unwrap();
    assert_eq!(service.received(), Vec::from_iter((0..=RUNS).map(|it| it.to_string())));
}

#[test]
fn a_killed_service_is_found_read_and_drained_by_its_name() {
    let (service, address) = (Service::new(), reserved_address());
    service.kill_with_backlog(&format!("{}?spool.dir={ODD_DIR}", server(address)));
    let shown = service.waiting();
    assert!(shown.contains("waiting  1 records"), "{shown}");
    assert!(shown.contains("; 2 records in them"), "{shown}");

    let records = "logdrive spool --name $NAME --records 2>/dev/null";
    assert_eq!(service.says(&format!("{records} | head -c 5"), 0), "first");
    assert_eq!(service.says(records, 0), lines().join("\n") + "\n");
    let json = service.says(&format!("{records} --json | tail -n 1"), 0);
    assert!(json.contains(r#""topic":"app""#) && json.contains(r#""record":2,"#), "{json}");
    assert_eq!(service.waiting(), shown, "reading consumes nothing");

    let said = service.says("logdrive drain --name $NAME --deadline 100ms", 1);
    assert!(said.contains("not drained: ") && said.contains(": 3 records"), "{said}");
    let _receiver = service.receiver(address);
    let said = service.says("logdrive drain --name $NAME", 0);
    assert!(said.starts_with("1 slot: 3 records delivered"), "{said}");
    assert_eq!(service.received(), lines());
}

#[test]
fn after_a_reboot_the_name_leads_to_the_spool_and_lost_rings_cause_one_warning() {
    for is_drained in [true, false] {
        let (service, address) = (Service::new(), reserved_address());
        let url = format!("{}?spool.dir={}", server(address), service.env.spool_dir().display());
        service.kill_with_backlog(&url);
        service.reboot();
        let check = format!("`logdrive verify --name {} DIR`", service.name);
        assert!(service.waiting().contains(&check), "{}", service.waiting());
        let _receiver = service.receiver(address);
        let said = match is_drained {
            true => service.says("logdrive drain --name $NAME", 0),
            false => service.run(&url).remove(0).message,
        };
        assert!(said.contains(&check), "{said}");
        assert_eq!(service.received(), lines()[..1]);
        assert_eq!(service.run(&url), []);
    }
}

#[test]
fn a_reboot_after_a_close_or_a_recovery_loses_nothing() {
    for is_killed in [false, true] {
        let (service, address) = (Service::new(), reserved_address());
        let url = format!("{}?spool.dir={}", server(address), service.env.spool_dir().display());
        if is_killed {
            service.kill_with_backlog(&url);
            let (client, _warnings) = service.open(&url);
            wait::until("it has read the rings", || client.stats().sender.stored == 3);
            client.close(Duration::ZERO).ok();
        } else {
            service.leave_backlog(&url);
        }
        service.reboot();
        let _receiver = service.receiver(address);
        assert_eq!(service.run(&url), []);
        assert_eq!(service.received(), lines());
    }
}

#[test]
fn a_backlog_that_a_reboot_erases_causes_one_warning_and_a_loss_report() {
    for (is_killed, is_drained) in [(false, false), (false, true), (true, false), (true, true)] {
        let (service, address) = (Service::new(), reserved_address());
        service.run_completely(address);
        assert!(!service.has_marker());
        if is_killed {
            let (client, _warnings) = service.open(&server(address));
            client.info("never delivered");
            let has_it = "grep -q 'pending 0 1' /var/tmp/logdrive-$(id -u)/shadows/$NAME@*";
            wait::until("its marker has it", || service.shell(has_it).status.success());
            // The backlog marker of a running process is all that a kill and a reboot leave.
            let markers = "/var/tmp/logdrive-$(id -u)/shadows";
            let saved = service.env.disk().display();
            service.says(&format!("cp {markers}/$NAME@* {saved}"), 0);
            client.close(Duration::ZERO).unwrap_err();
            service.says(&format!("cp {saved}/$NAME@* {markers}"), 0);
        } else {
            service.leave_backlog(&server(address));
        }
        assert!(service.verdict(true).starts_with("UNKNOWN"), "{}", service.verdict(true));
        service.reboot();
        assert!(service.verdict(true).starts_with("UNKNOWN"), "{}", service.verdict(true));
        let gone = format!("the spool of 1 earlier run of {} is gone", service.name);
        assert!(service.says("logdrive spool --name $NAME", 1).contains(&gone));

        let _receiver = service.receiver(address);
        let said = match is_drained {
            true => service.says("logdrive drain --name $NAME", 1),
            false => service.run(&server(address)).remove(0).message,
        };
        assert!(said.contains(&gone), "{said}");
        let verdict = match is_killed {
            true => "1 record was LOST; the end of 1",
            false => "3 records were LOST",
        };
        assert!(service.verdict(false).starts_with(verdict), "{}", service.verdict(false));
        assert_eq!(service.run(&server(address)), []);
        assert!(!service.has_marker());
    }
}

#[test]
fn a_running_process_in_another_container_is_not_reported_as_lost() {
    let (service, address) = (Service::new(), reserved_address());
    let mut ship = Command::new(BINARY);
    ship.args(["ship", "--to", &server(address)]).env("LOGDRIVE_NAME", &service.name);
    ship.env("LOGDRIVE_RING_DIR", service.env.ring_dir());
    let mut ship = ship.stdin(Stdio::piped()).spawn().unwrap();
    writeln!(ship.stdin.as_mut().unwrap(), "waiting").unwrap();
    let has_it = "cd /var/tmp/logdrive-$(id -u)/shadows && grep -q 'pending 0 1' $NAME@* \
        && grep -qx \"boot $(cat /proc/sys/kernel/random/boot_id)\" $NAME@*";
    wait::until("its marker has it", || service.shell(has_it).status.success());
    // A stopped process cannot recreate its slot, which others then cannot see.
    process::signal(ship.id(), "STOP");
    service.reboot();
    let _receiver = service.receiver(address);
    let warnings = service.run(&server(address));
    let listed = service.shell("logdrive spool --name $NAME");
    ship.kill().unwrap();
    ship.wait().unwrap();
    assert_eq!((warnings, listed.status.code()), (vec![], Some(0)));

    // The restart of a container erases shared memory, but keeps the boot ID.
    let warning = service.run(&server(address)).remove(0).message;
    assert!(warning.starts_with("the spool of 1 earlier run"), "{warning}");
}

#[test]
fn every_warning_of_waiting_records_says_if_a_reboot_would_erase_them() {
    for has_spool_dir in [false, true] {
        let (service, old, new) = (Service::new(), reserved_address(), reserved_address());
        let dir = format!("?spool.dir={}", service.env.spool_dir().display());
        let options = if has_spool_dir { &dir } else { "" };
        let (client, warnings) = service.open(&(server(old) + options));
        client.info("waiting");
        let of_outage = warnings.recv_timeout(TIMEOUT).unwrap();
        client.close(Duration::ZERO).unwrap_err();
        let of_close = warnings.try_iter().last().unwrap();
        let _receiver = service.receiver(new);
        let of_next_run = service.run(&(server(new) + options)).remove(0);
        let kinds = [of_outage.kind, of_close.kind, of_next_run.kind];
        assert_eq!(
            kinds,
            [WarningKind::Outage, WarningKind::Undelivered, WarningKind::Undelivered]
        );
        let ship = format!("--to '{}{options}' --set name=$NAME --deadline 100ms", server(old));
        let of_ship = service.says(&format!("echo waiting | logdrive ship {ship}"), 1);
        for message in [of_outage.message, of_close.message, of_next_run.message, of_ship] {
            let says_so = message.contains("without spool.dir, a reboot would erase them");
            assert_eq!(says_so, !has_spool_dir, "{message}");
        }
    }
}

#[test]
fn a_discarded_backlog_counts_as_lost_at_once_or_after_the_next_run() {
    for (is_killed, is_up) in [(false, false), (false, true), (true, false), (true, true)] {
        let (service, address) = (Service::new(), reserved_address());
        service.run_completely(address);
        if is_killed {
            service.kill_with_backlog(&server(address));
        } else {
            service.leave_backlog(&server(address));
        }
        let receiver = is_up.then(|| service.receiver(address));
        let deadline = if is_up { "1m" } else { "100ms" };
        let discard = format!("logdrive drain --name $NAME --discard --deadline {deadline}");
        let said = service.says(&discard, 1);
        assert!(said.starts_with("1 slot: 3 records discarded and lost\n"), "{said}");
        assert_eq!(said.contains("no loss report has reached"), !is_up, "{said}");
        assert!(!said.contains("not drained"), "{said}");
        assert!(!service.verdict(true).starts_with("complete"), "{}", service.verdict(true));
        drop(receiver);
        // The next run has another address, as after the correction of a mistyped one.
        let corrected = reserved_address();
        let _receiver = service.receiver(corrected);
        assert_eq!(service.run(&server(corrected)), []);
        let verdict = service.verdict(true);
        assert!(verdict.starts_with("3 records were LOST"), "{verdict}");
        let dir = service.env.receiver_dir(0);
        let log = service.says(&format!("logdrive cat {} --search .", dir.display()), 0);
        assert!(log.contains("(discarded)") && !log.contains("second"), "{log}");
        service.env.assert_no_slots(&service.env.ring_dir());
        assert!(!service.has_marker());
        service.says(&discard, 0);
    }
}

#[test]
fn discarding_as_the_warning_says_spares_other_backlogs_and_running_processes() {
    let (service, new) = (Service::new(), reserved_address());
    let (mistyped, other, busy) = (reserved_address(), reserved_address(), reserved_address());
    service.leave_backlog(&server(mistyped));
    let _receiver = service.receiver(new);
    let warning = service.run(&server(new)).remove(0).message;
    assert!(warning.ends_with("to give them up, add --discard"), "{warning}");
    for address in [other, busy] {
        let ship = format!("logdrive ship --to {} --set name=$NAME", server(address));
        service.says(&format!("echo kept | {ship} --deadline 100ms"), 1);
    }
    let (running, _warnings) = service.open(&server(busy));
    wait::until("it has adopted one", || running.stats().sender.stored == 1);

    let said = service.says(&format!("{} --discard --json", command_in(&warning)), 1);
    assert!(said.contains(r#""dropped":{"discarded":3}"#), "{said}");
    assert!(service.verdict(false).starts_with("3 records were LOST"));
    assert_eq!(service.waiting().matches("waiting  1 records").count(), 2);
    let said = service.says("logdrive drain --name $NAME --discard --deadline 100ms", 1);
    assert!(said.contains("1 slot: 1 record discarded"), "{said}");
    assert!(said.contains("its process is running"), "{said}");
    assert_eq!(running.stats().sender.stored, 1);
    running.close(Duration::ZERO).ok();
}

#[test]
fn discarding_twice_leaves_nothing_even_of_an_erased_or_unreadable_backlog() {
    for damage in
        ["true", "rm -r \"$LOGDRIVE_RING_DIR\"", "for f in $SLOT/*; do echo ruin > $f; done"]
    {
        let (service, address) = (Service::new(), reserved_address());
        service.kill_with_backlog(&server(address));
        service.says(&format!("SLOT=$LOGDRIVE_RING_DIR/$NAME/@slots/*; {damage}"), 0);
        for _ in 0..2 {
            service.shell("logdrive drain --name $NAME --discard --deadline 100ms");
        }
        let listed = service.says("logdrive spool --name $NAME", 0);
        assert!(listed.contains("does not show that nothing was lost"), "{damage}: {listed}");
    }
}

#[test]
fn a_receiver_that_stops_before_the_service_causes_no_alarm_after_a_reboot() {
    for is_drained in [false, true] {
        let (service, address) = (Service::new(), reserved_address());
        let receiver = service.receiver(address);
        let (client, _warnings) = service.open(&server(address));
        client.info("delivered");
        client.flush(TIMEOUT).unwrap();
        drop(receiver);
        client.close(TIMEOUT).unwrap();
        assert!(service.has_marker());
        service.reboot();

        let _receiver = service.receiver(address);
        assert!(!service.says("logdrive spool --name $NAME", 0).contains("lost"));
        if is_drained {
            assert!(!service.says("logdrive drain --name $NAME", 0).contains("lost"));
        } else {
            assert_eq!(service.run(&server(address)), []);
        }
        assert!(service.verdict(true).starts_with("complete"), "{}", service.verdict(true));
    }
}

#[test]
fn an_erased_backlog_stays_known_through_a_second_reboot_in_the_outage() {
    let (service, address) = (Service::new(), reserved_address());
    service.run_completely(address);
    service.leave_backlog(&server(address));
    service.reboot();
    let (client, _warnings) = service.open(&server(address));
    wait::until("the report is spooled", || service.waiting().contains("waiting  1 records"));
    client.close(Duration::from_millis(100)).unwrap_err();
    service.reboot();
    let _receiver = service.receiver(address);
    service.run(&server(address));
    let dir = service.env.receiver_dir(0);
    let reports = service.says(&format!("logdrive cat {} --search logdrive:", dir.display()), 0);
    assert!(reports.contains("3 records from number 0 of"), "{reports}");
}

#[test]
fn the_report_of_an_erased_backlog_leaves_out_what_was_delivered() {
    let (service, address) = (Service::new(), reserved_address());
    let receiver = service.receiver(address);
    let (client, _warnings) = service.open(&server(address));
    client.info("delivered");
    client.flush(TIMEOUT).unwrap();
    drop(receiver);
    client.info("erased");
    wait::until("it is spooled", || service.waiting().contains("waiting  1 records"));
    client.close(Duration::from_millis(100)).unwrap_err();
    service.reboot();
    let said = service.says(&format!("logdrive drain --name $NAME --to {}", service.file()), 1);
    assert!(said.contains("so `logdrive verify` cannot show this loss"), "{said}");
    let log = fs::read_to_string(service.env.file("app.log")).unwrap();
    assert!(log.contains("1 records from number 1 of"), "{log}");
}

#[test]
fn an_adopted_backlog_gets_a_marker_if_it_has_none() {
    let (service, address) = (Service::new(), reserved_address());
    service.leave_backlog(&server(address));
    service.says("rm /var/tmp/logdrive-$(id -u)/shadows/$NAME@*", 0);
    wait::until("a drain has given it one", || {
        service.says("logdrive drain --name $NAME --deadline 1s", 1);
        service.has_marker()
    });
    service.reboot();
    service.says(&format!("logdrive drain --name $NAME --to {}", service.file()), 1);
    let log = fs::read_to_string(service.env.file("app.log")).unwrap();
    assert!(log.contains("3 records from number 0 of"), "{log}");
}

#[test]
fn a_marker_that_cannot_be_written_is_written_later() {
    let (service, address) = (Service::new(), reserved_address());
    service.leave_backlog(&server(address));
    let marker = service.says("ls /var/tmp/logdrive-$(id -u)/shadows/$NAME@*", 0);
    let marker = Path::new(marker.trim_end());
    fs::remove_file(marker).unwrap();
    fs::create_dir(marker).unwrap();

    let (client, warnings) = service.open(&server(address));
    assert_eq!(warnings.recv_timeout(TIMEOUT).unwrap().kind, WarningKind::Outage);
    fs::remove_dir(marker).unwrap();
    wait::until("it is written", || marker.is_file());
    let _is_left = client.close(Duration::ZERO);
}

#[test]
fn a_delivered_backlog_leaves_no_marker() {
    let (service, address) = (Service::new(), reserved_address());
    service.leave_backlog(&server(address));
    let (client, _warnings) = service.open(&server(address));
    client.info("own");
    let count = "ls /var/tmp/logdrive-$(id -u)/shadows/$NAME@* | wc -l";
    wait::until("both runs have one", || service.says(count, 0) == "2\n");
    let _receiver = service.receiver(address);
    wait::until("both are delivered", || !service.has_marker());
    client.close(TIMEOUT).unwrap();
    service.reboot();
    assert_eq!(service.run(&server(address)), []);
    assert!(service.verdict(true).starts_with("complete"), "{}", service.verdict(true));
}

#[test]
fn a_slot_that_a_power_failure_has_emptied_causes_a_warning_and_has_an_unknown_end() {
    let (service, address) = (Service::new(), reserved_address());
    let spool = service.env.spool_dir();
    let url = format!("{}?spool.dir={}", server(address), spool.display());
    service.run_completely(address);
    service.leave_backlog(&url);
    service.reboot();
    service.says(&format!("truncate -s 0 {}/$NAME/@slots/*/*", spool.display()), 0);
    let _receiver = service.receiver(address);
    let said = service.run(&url).remove(0).message;
    assert!(said.starts_with("the spool of 1 earlier run"), "{said}");
    assert!(service.verdict(false).starts_with("UNKNOWN"), "{}", service.verdict(false));
}

#[test]
fn a_missing_segment_is_reported_to_an_output_that_takes_no_ends() {
    let service = Service::new();
    let spool = service.env.spool_dir();
    service.leave_backlog(&format!(
        "syslog://{}/app?spool.dir={}",
        reserved_address(),
        spool.display()
    ));
    service.reboot();
    service.says(&format!("rm {}/$NAME/@slots/*/*.seg", spool.display()), 0);
    let said = service.says(&format!("logdrive drain --name $NAME --to {}", service.file()), 1);
    let log = fs::read_to_string(service.env.file("app.log")).unwrap();
    assert!(log.contains("3 records from number 0 of"), "{log}{said}");
}

/// Deletes a backlog in each way that a person or a cleanup job would. After each, `recover` gets
/// the service and its URL, and must report the loss to the receiver.
fn after_each_deletion(recover: impl Fn(&Service, &str)) {
    let removals = ["rm -r $NAME", "find . -type f -delete", "rm $NAME/@slots/*/*.seg"];
    for removal in removals {
        for is_killed in [false, true] {
            println!("{removal}, killed: {is_killed}");
            let service = Service::new();
            let address = reserved_address();
            let spool = service.env.spool_dir();
            let url = format!("{}?spool.dir={}", server(address), spool.display());
            service.run_completely(address);
            if is_killed {
                service.kill_with_empty_rings(&url);
            } else {
                service.leave_backlog(&url);
            }
            service.says(&format!("cd {} && {removal}", spool.display()), 0);

            let _receiver = service.receiver(address);
            recover(&service, &url);
            let verdict = service.verdict(false);
            assert!(verdict.starts_with("3 records were LOST"), "{verdict}");
        }
    }
}

#[test]
fn deleting_a_spool_is_no_all_clear_and_drain_reports_the_loss() {
    after_each_deletion(|service, _url| {
        let verdict = service.verdict(true);
        assert!(verdict.starts_with("UNKNOWN"), "{verdict}");
        let shown = service.says("logdrive spool --name $NAME", 1);
        assert!(shown.contains("  missing  "), "{shown}");
        let shown = service.says("logdrive spool --name $NAME --json", 1);
        assert!(shown.contains(r#""missing_files":true"#), "{shown}");
        let shown = service.says("logdrive top --dir \"$LOGDRIVE_RING_DIR\"", 0);
        assert!(shown.contains("left a spool with missing files"), "{shown}");
        service.says("logdrive drain --name $NAME", 1);
    });
}

#[test]
fn the_run_after_deleting_a_spool_reports_the_loss() {
    after_each_deletion(|service, url| assert_ne!(service.run(url), []));
}

#[test]
fn discarding_after_deleting_a_spool_reports_the_loss() {
    after_each_deletion(|service, _url| {
        let said = service.says("logdrive drain --name $NAME --discard", 1);
        assert!(said.contains("has missing files, whose records are lost too"), "{said}");
    });
}

#[test]
fn a_damaged_backlog_causes_a_warning_in_the_next_run() {
    let (service, address) = (Service::new(), reserved_address());
    let spool = service.env.spool_dir();
    let url = format!("{}?spool.dir={}", server(address), spool.display());
    service.leave_backlog(&url);
    service.reboot();
    service.says(&format!("truncate -s 0 {}/$NAME/@slots/*/*.seg", spool.display()), 0);
    let _receiver = service.receiver(address);
    let warnings = service.run(&url);
    assert_eq!(
        Vec::from_iter(warnings.iter().map(|it| (it.kind, it.count))),
        [(WarningKind::Dropped, 3)]
    );
}

#[test]
fn the_metrics_count_a_backlog_that_is_corrupt_deleted_or_erased() {
    for cause in ["corrupt", "deleted", "erased"] {
        let service = Service::new();
        let address = reserved_address();
        let spool = service.env.spool_dir();
        let mut url = format!("{}?codec=none", server(address));
        if cause != "erased" {
            url = format!("{url}&spool.dir={}", spool.display());
        }
        service.leave_backlog(&url);
        let segment = format!("{}/$NAME/@slots/*/*.seg", spool.display());
        match cause {
            "corrupt" => {
                _ = service.says(&format!("sed -Ei 's/first|second|third/\\U&/g' {segment}"), 0)
            }
            "deleted" => _ = service.says(&format!("rm {segment}"), 0),
            _ => service.reboot(),
        }
        let _receiver = service.receiver(address);
        let (client, _warnings) = service.open(&url);
        let metrics = || service.says("logdrive metrics --dir \"$LOGDRIVE_RING_DIR\"", 0);
        wait::until(cause, || metrics().contains("reason=\"earlier_run\"} 3\n"));
        client.close(TIMEOUT).unwrap();
    }
}

#[test]
fn finding_nothing_says_where_and_is_no_proof() {
    let service = Service::new();
    for command in ["spool", "spool --records", "drain"] {
        let said = service.says(&format!("logdrive {command} --name $NAME"), 0);
        assert!(said.contains(service.env.ring_dir().to_str().unwrap()), "{said}");
        assert!(said.contains("does not show that nothing was lost"), "{said}");
    }
}

#[test]
fn the_warning_at_close_has_the_command_that_delivers() {
    let (service, address) = (Service::new(), reserved_address());
    let (file, dir) = (service.file(), service.env.file(ODD_DIR));
    let url = format!("{file}?destination.c={}&spool.dir={}", server(address), dir.display());
    let warning = service.leave_backlog(&url);
    let _receiver = service.receiver(address);
    service.says(command_in(&warning.message), 0);
    assert_eq!(service.received(), lines());
}

#[test]
fn a_backlog_follows_its_server_to_another_destination() {
    let forms = ["SERVER", "FILE?destination.central=SERVER", "FILE?destination.other=SERVER"];
    for (before, after) in [(0, 1), (1, 0), (1, 2)] {
        let (service, address) = (Service::new(), reserved_address());
        let url = |at: usize| {
            forms[at].replace("SERVER", &server(address)).replace("FILE", &service.file())
        };
        service.leave_backlog(&url(before));
        let _receiver = service.receiver(address);
        assert_eq!(service.run(&url(after)), []);
        assert_eq!(service.received(), lines(), "{before} to {after}");
        service.env.assert_no_slots(&service.env.ring_dir());
    }
}

#[test]
fn the_rings_of_a_killed_process_follow_their_server() {
    let (service, address) = (Service::new(), reserved_address());
    service.kill_with_backlog(&server(address));
    let _receiver = service.receiver(address);
    assert_eq!(service.run(&format!("{}?destination.c={}", service.file(), server(address))), []);
    assert_eq!(service.received(), lines());
    assert_eq!(fs::read_to_string(service.env.file("app.log")).unwrap_or_default(), "");
}

#[test]
fn a_backlog_that_is_left_behind_causes_one_warning_whose_command_delivers_it() {
    for (before, after) in [
        ("OLD?spool.dir=DIR", "NEW?spool.dir=DIR&client_id=a%26b&codec=none"),
        ("OLD", "FILE?destination.c=NEW"),
        ("FILE?destination.c=OLD", "FILE?destination.d=NEW"),
        ("FILE?destination.c=NEW", "FILE"),
        ("NEW?spool.dir=DIR", "NEW"),
    ] {
        let (service, old, new) = (Service::new(), reserved_address(), reserved_address());
        let dir = service.env.file(ODD_DIR).display().to_string();
        let url = |form: &str| {
            let parts = [("OLD", server(old)), ("NEW", server(new)), ("FILE", service.file())];
            let url = parts
                .iter()
                .fold(form.replace("DIR", "\0"), |url, (name, value)| url.replacen(name, value, 1));
            url.replace('\0', &dir)
        };
        service.leave_backlog(&url(before));
        let _receiver = service.receiver(new);
        let warnings = service.run(&url(after));
        let [warning] = &warnings[..] else { panic!("{before} to {after}: {warnings:?}") };
        assert_eq!((warning.kind, warning.count), (WarningKind::Undelivered, 3), "{warning}");
        assert_eq!(service.run(&url(after)), [], "a process warns once");
        assert_eq!(service.received(), [""; 0]);
        service.says(command_in(&warning.message), 0);
        assert_eq!(service.received(), lines(), "{warning}");
    }
}

#[test]
fn the_records_of_a_running_process_are_left_to_it_until_it_ends() {
    let (service, old, new) = (Service::new(), reserved_address(), reserved_address());
    let (first, _warnings) = service.open(&server(old));
    first.info("one");
    wait::until("it is spooled", || service.waiting().contains("waiting  1 records"));
    let said = service.says("logdrive drain --name $NAME", 1);
    assert!(said.contains("its process is running") && said.contains("1 record to"), "{said}");
    let _receiver = service.receiver(new);
    assert_eq!(service.run(&server(new)), []);

    let (second, warnings) = service.open(&format!("{}?adoption.interval=100ms", server(new)));
    second.info("two");
    second.flush(TIMEOUT).unwrap();
    first.close(Duration::ZERO).unwrap_err();
    let warning = warnings.recv_timeout(TIMEOUT).unwrap();
    service.says(command_in(&warning.message), 0);
    assert_eq!(service.received(), ["one", "two"]);
}

#[test]
fn drain_sends_each_destination_its_own_copy_and_redirects_only_one() {
    let (service, one, two) = (Service::new(), reserved_address(), reserved_address());
    service.leave_backlog(&format!("{}?destination.c={}", server(one), server(two)));
    let said = service.says(&format!("logdrive drain --name $NAME --to {}", service.file()), 1);
    assert!(said.contains(&format!("-c --from receivers://{two}\n")), "{said}");
    let _first = service.receiver(one);
    let _second = ReceiverProcess::start_at(two, &service.env.receiver_dir(1), &[]);
    assert!(service.says("logdrive drain --name $NAME", 0).starts_with("2 slots: 6 records"));
    assert_eq!(service.received(), lines());
    assert_eq!(cat_lines(&[service.env.receiver_dir(1)]).len(), 3);

    let third = reserved_address();
    service.leave_backlog(&format!("{}?destination.c={}", service.file(), server(third)));
    let said = service.says("logdrive drain --name $NAME --to stdout:// 2>/dev/null", 0);
    assert!(said.lines().count() == 3 && said.contains("INFO third"), "{said}");
}

#[test]
fn drain_uses_the_stored_path_and_headers_but_needs_a_secret_again() {
    let (service, (endpoint, status)) = (Service::new(), with_status(503));
    let headers = "http.headers=X-Tenant:a,Authorization:Bearer hunter2";
    let url =
        format!("http://{}/ingest/v1?sasl.insecure_cleartext=true&{headers}", endpoint.address);
    service.leave_backlog(&url);
    service.says("grep -r hunter2 \"$LOGDRIVE_RING_DIR\"", 1);
    status.store(200, std::sync::atomic::Ordering::SeqCst);
    let before = endpoint.requests().len();
    let said = service.says("logdrive drain --name $NAME", 1);
    assert!(said.contains("pass --set http.headers=VALUE"), "{said}");
    service.says(&format!("logdrive drain --name $NAME --set '{headers}'"), 0);
    let request = endpoint.requests().remove(before);
    assert!(request.starts_with("POST /ingest/v1\n") && request.contains("X-Tenant: a"));
}

#[test]
fn top_lists_running_processes_first_and_an_empty_orphan_as_no_problem() {
    let (service, address) = (Service::new(), reserved_address());
    service.leave_backlog(&server(reserved_address()));
    let mut idle = Command::new(BINARY);
    idle.args(["ship", "--to", &service.file()]).stdin(Stdio::piped());
    idle.env("LOGDRIVE_NAME", "idle").env("LOGDRIVE_RING_DIR", service.env.ring_dir());
    let mut idle = idle.spawn().unwrap();
    wait::until("it has a spool", || {
        let slots = service.env.slots(&service.env.ring_dir());
        slots.iter().filter(|slot| slot.join("ledger").exists()).count() == 2
    });
    idle.kill().unwrap();
    idle.wait().unwrap();
    let (running, _warnings) = service.open(&server(address));
    running.info("one");
    let mut shown = String::new();
    wait::until("the outage is a problem", || {
        shown = service.says("logdrive top --dir \"$LOGDRIVE_RING_DIR\"", 0);
        shown.contains("UNREACHABLE")
    });
    let problems = Vec::from_iter(shown.lines().skip(2).take_while(|line| !line.is_empty()));
    let [first, second] = problems[..] else { panic!("{shown}") };
    assert!(first.starts_with("UNREACHABLE") && second.starts_with("EXITED shop"), "{shown}");
    assert!(shown.lines().any(|it| it.starts_with("idle") && it.ends_with("exited")), "{shown}");
    running.close(Duration::ZERO).unwrap_err();
}

#[test]
fn the_lag_of_a_killed_process_is_the_age_of_the_record_in_its_rings() {
    let service = Service::new();
    let mut ship = service.ship(&server(reserved_address()), &["--set", "linger=10s"]);
    let now_ms = || logdrive::internals::testing::clock::Clock::start().wall_nanos() / 1_000_000;
    wait::until("it has a spool", || {
        service.env.slots(&service.env.ring_dir()).iter().any(|slot| slot.join("ledger").exists())
    });
    let started_ms = now_ms();
    wait::until("the process is older than its records", || now_ms() > started_ms + 1_000);

    let mut input = ship.stdin.take().unwrap();
    input.write_all(b"one\ntwo\nthree\n").unwrap();
    service.kill_when_counted(ship, "accepted");

    let shown = service.says("logdrive top --json --dir \"$LOGDRIVE_RING_DIR\"", 0);
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    let since_ms = shown["processes"][0]["waiting_since_ms"].as_u64().unwrap();
    // The other half of the second allows for the error of the clock's calibration.
    assert!((started_ms + 500..now_ms()).contains(&since_ms), "{started_ms}: {shown}");
}

#[test]
fn top_says_how_long_the_quota_lasts_only_during_an_outage() {
    let (service, address) = (Service::new(), reserved_address());
    let (client, _warnings) = service.open(&server(address));
    let top = || service.says("logdrive top --dir \"$LOGDRIVE_RING_DIR\" | head -n 1", 0);
    client.info("waits");

    wait::until("there is an estimate", || {
        let first = top();
        first.contains(", quota lasts ") && first.ends_with(&format!(" ({})\n", service.name))
    });

    let _receiver = service.receiver(address);
    client.flush(TIMEOUT).unwrap();
    wait::until("it is gone", || top().ends_with("processes: 1, lag 0 s\n"));
}

#[test]
fn drain_finds_the_spool_from_either_directory() {
    for is_killed in [true, false] {
        for dir_of in [TestEnv::ring_dir, TestEnv::spool_dir] {
            let (service, address) = (Service::new(), reserved_address());
            let url =
                format!("{}?spool.dir={}", server(address), service.env.spool_dir().display());
            if is_killed {
                service.kill_with_backlog(&url);
            } else {
                service.leave_backlog(&url);
            }
            let _receiver = service.receiver(address);

            let (dir, other) = (dir_of(&service.env), service.env.memory_file("other"));
            let (dir, other) = (dir.display(), other.display());
            service
                .says(&format!("LOGDRIVE_RING_DIR={other} logdrive drain {dir} --name $NAME"), 0);

            assert!(service.received() == lines());
        }
    }
}

#[test]
fn drain_names_the_records_that_its_arguments_miss() {
    let (service, address) = (Service::new(), reserved_address());
    let spool = service.env.file(ODD_DIR);
    service.leave_backlog(&format!("{}?spool.dir={}", server(address), spool.display()));

    let mut said = String::new();
    for arguments in [
        "--name $NAME --from kafka://mistyped:9092",
        "$LOGDRIVE_RING_DIR --to stdout://",
        "$LOGDRIVE_RING_DIR --name $NAME --discard",
        &format!("{} --name $NAME", service.env.disk().display()),
    ] {
        said = service.says(&format!("logdrive drain {arguments}"), 1);
        assert!(said.contains(": 3 records for ") && !said.contains("nothing to"), "{said}");
    }

    let _receiver = service.receiver(address);
    service.says(command_in(&said), 0);
    assert!(service.received() == lines());
}

#[test]
fn drain_names_the_records_of_an_added_destination_and_in_another_ring_directory() {
    let service = Service::new();
    let central = server(reserved_address());
    service.leave_backlog(&format!("{}?destination.c={central}", service.file()));

    for (script, code) in [
        ("logdrive drain $LOGDRIVE_RING_DIR --name $NAME --to stdout://", 0),
        ("LOGDRIVE_RING_DIR= logdrive drain --name $NAME", 1),
    ] {
        let said = service.says(script, code);
        assert!(said.contains(": 3 records for ") && !said.contains("nothing to"), "{said}");
    }
}

#[test]
fn drain_by_name_fails_while_a_running_process_has_records() {
    let service = Service::new();
    let (client, _warnings) = service.open(&server(reserved_address()));
    client.info("waits");
    wait::until("it is spooled", || service.waiting().contains("waiting  1 records"));

    for arguments in ["", "$LOGDRIVE_RING_DIR", "$LOGDRIVE_RING_DIR --to stdout://"] {
        let said = service.says(&format!("logdrive drain --name $NAME {arguments}"), 1);
        assert!(said.contains("its process is running") && !said.contains("nothing to"), "{said}");
    }
    client.close(Duration::from_millis(100)).unwrap_err();
}
