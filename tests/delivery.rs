//! The main job without the command, and so in the SDK's own `cargo test`. The records go to an
//! HTTP server.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Duration;

use logdrive::{Client, Severity};
use tiny_http::{Response, Server};

const RECORDS: usize = 1000;
const TIMEOUT: Duration = Duration::from_secs(60);
const URL_VARIABLE: &str = "DELIVERY_URL";
const LOGGED: &str = "every record is logged";

fn message(number: usize) -> String {
    format!("record {number:08}")
}

mod application {
    use super::*;

    /// Not a test: it logs, and waits to be killed.
    #[test]
    fn child_process() {
        let Ok(url) = std::env::var(URL_VARIABLE) else { return };
        let client = Client::open(&url).unwrap();
        for number in 0..RECORDS {
            client.log(Severity::Info, message(number)).unwrap();
        }

        eprintln!("{LOGGED}");
        std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
    }
}

/// Runs the application until it has logged everything, and kills it.
fn log_and_kill(url: &str) {
    let mut application = Command::new(std::env::current_exe().unwrap())
        .args(["application::child_process", "--exact", "--nocapture"])
        .env(URL_VARIABLE, url)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(application.stderr.take().unwrap()).lines();
    let has_logged = output.any(|line| line.unwrap() == LOGGED);

    application.kill().unwrap();
    application.wait().unwrap();
    assert!(has_logged, "the application has failed");
}

/// Accepts requests until they have had `count` records, and returns the records' messages.
fn receive(server: &Server, count: usize) -> Vec<String> {
    let mut messages = Vec::new();
    while messages.len() < count {
        let mut request = server.recv_timeout(TIMEOUT).unwrap().expect("more records arrive");
        let body = std::io::read_to_string(request.as_reader()).unwrap();
        request.respond(Response::empty(200)).unwrap();

        for line in body.lines() {
            let record: serde_json::Value = serde_json::from_str(line).unwrap();
            messages.push(record["message"].as_str().unwrap().to_owned());
        }
    }
    messages
}

#[test]
fn the_next_process_delivers_what_was_logged_before_an_outage_and_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    let options = format!(
        "ring.dir={0}/rings&spool.dir={0}/spool&ring.full=block&ring.full_deadline=1m&codec=none",
        dir.path().display()
    );
    let never_answers = TcpListener::bind("127.0.0.1:0").unwrap();
    let former = never_answers.local_addr().unwrap();
    log_and_kill(&format!("http://{former}/in?{options}"));

    let server = Server::http("127.0.0.1:0").unwrap();
    let url =
        format!("http://{}/in?{options}&adoption.former_hosts={former}", server.server_addr());
    let successor = Client::open(&url).unwrap();
    let mut messages = receive(&server, RECORDS);
    // Nothing answers any longer, so this fails if a record is sent again.
    successor.close(TIMEOUT).unwrap();

    messages.sort();
    assert_eq!(messages, Vec::from_iter((0..RECORDS).map(message)));
}
