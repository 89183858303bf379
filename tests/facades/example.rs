//! The example HTTP server delivers a record for every request.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use crate::support::ReceiverProcess;
use crate::support::build::artifact;
use crate::support::test_env::{TestEnv, cat, verify};

const REQUESTS: usize = 40;

fn request(address: &str, head: &str) -> String {
    let mut connection = TcpStream::connect(address).unwrap();
    write!(connection, "{head} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn each_request_of_the_example_server_arrives_with_its_span() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let mut server = Command::new(artifact("examples/httpd-under-test"))
        .args([&env.url(&[receiver.address], ""), "0"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(server.stdout.take().unwrap());
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    let address = line.trim().strip_prefix("listening on ").unwrap().to_owned();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for number in 0..REQUESTS / 4 {
                    let (path, status) =
                        if number % 2 == 0 { ("/", "200") } else { ("/no", "404") };
                    let answer = request(&address, &format!("GET {path}"));
                    assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{answer}");
                }
            });
        }
    });
    request(&address, "POST /stop");
    assert!(server.wait().unwrap().success());
    verify(&[env.receiver_dir(0)]);
    let out = String::from_utf8(cat(&[env.receiver_dir(0)], &["--format", "json"])).unwrap();
    // There is a record for each request, one for the stop request and one for the shutdown.
    assert_eq!(out.lines().count(), REQUESTS + 2, "{out}");
    let absent = out.lines().find(|line| line.contains("\"status\":\"404\"")).unwrap();
    for part in
        ["\"path\":\"/no\"", "\"span\":\"worker:request\"", "\"method\":\"GET\"", "\"served\""]
    {
        assert!(absent.contains(part), "{part} in {absent}");
    }
}
