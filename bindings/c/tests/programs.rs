//! C and C++ programs against a receiver: what was accepted is there, and nothing crashes.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use support::Receiver;

const RECORDS_PER_THREAD: u64 = 800;

fn everything(options: &[&str], records_per_thread: u64, wrapper: &[&str]) {
    let receiver = Receiver::start();
    let program = support::compile("c/everything.c", options, receiver.path());
    let mut command = match wrapper.split_first() {
        Some((first, rest)) => {
            let mut command = Command::new(first);
            command.args(rest).arg(program);
            command
        }
        None => Command::new(program),
    };
    let accepted =
        support::succeed(command.arg(receiver.url()).arg(records_per_thread.to_string()));
    assert_eq!(accepted.trim().parse(), Ok(4 * records_per_thread));
    assert_eq!(receiver.verified(), 4 * records_per_thread);
}

#[test]
fn every_way_to_log_arrives_exactly() {
    everything(&[], RECORDS_PER_THREAD, &[]);
}

#[test]
fn attributes_and_places_travel_with_the_record() {
    let receiver = Receiver::start();
    let program = support::compile("c/everything.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()).arg("8"));
    let text = receiver.lines(&["--format", "json"]);
    let line = text.lines().find(|line| line.contains("\"value\":\"attributes\"")).unwrap();
    for expected in [
        "\"text\":\"value\"",
        "\"signed\":\"0\"",
        "\"unsigned\":\"18446744073709551615\"",
        "\"real\":\"0.5\"",
        "\"boolean\":\"true\"",
        "everything.c",
        "\"code.function.name\":\"log_all\"",
    ] {
        assert!(line.contains(expected), "{expected} in {line}");
    }
    let longer = text.lines().find(|line| line.contains(&"x".repeat(2999)));
    assert!(longer.is_some_and(|line| !line.contains(&"x".repeat(3000))));
}

#[test]
fn attributes_keep_their_types_in_objects() {
    let receiver = Receiver::start();
    let program = support::compile("c/everything.c", &[], receiver.path());
    let url = format!("{}&format=otel", receiver.url());
    support::succeed(Command::new(program).arg(url).arg("8"));
    let text = receiver.lines(&["--format", "text"]);
    let line = text.lines().find(|line| line.contains("\"body\":\"attributes\"")).unwrap();
    let expected = "\"text\":\"value\",\"signed\":0,\"unsigned\":18446744073709551615,\
                    \"real\":0.5,\"boolean\":true";
    assert!(line.contains(expected), "{line}");
}

#[test]
fn formats_have_the_text_that_the_c_library_makes_of_them() {
    formats_match_snprintf("c/formats.c");
    formats_match_snprintf("cpp/printf.cpp");
}

fn formats_match_snprintf(source: &str) {
    let receiver = Receiver::start();
    let program = support::compile(source, &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    let [formats, texts] =
        ["formats", "texts"].map(|topic| receiver.lines(&["--topic", topic, "--format", "text"]));
    assert!(texts.lines().count() > 10_000);
    for (format, text) in formats.lines().zip(texts.lines()) {
        assert_eq!(format, text);
    }
    assert_eq!(formats.len(), texts.len());
}

#[test]
fn everything_under_address_sanitizer_which_is_proven_to_look() {
    let asan = ["-fsanitize=address,undefined", "-fno-sanitize-recover=all"];
    everything(&asan, 80, &[]);
    let receiver = Receiver::start();
    // With files of its own: what it leaves would be the next program's to deliver.
    let elsewhere = Receiver::start();
    let bad = support::compile("c/bad_arguments.c", &asan, elsewhere.path());
    support::succeed(Command::new(bad).arg(unreachable(&elsewhere)));
    // Without the other sanitizer, which would stop the program first.
    let proof = ["-fsanitize=address", "-DPROVE_SANITIZER"];
    let program = support::compile("c/everything.c", &proof, receiver.path());
    let output = support::run(Command::new(program).arg(receiver.url()).arg("8"));
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("AddressSanitizer: heap-buffer-overflow"), "{text}");
}

#[test]
fn everything_under_valgrind_which_is_proven_to_look() {
    let valgrind = [
        "valgrind",
        "-q",
        "--leak-check=full",
        "--errors-for-leak-kinds=definite,possible",
        "--error-exitcode=9",
    ];
    everything(&[], 8, &valgrind);
    let receiver = Receiver::start();
    let program = support::compile("c/everything.c", &["-DPROVE_LEAK"], receiver.path());
    let mut command = Command::new(valgrind[0]);
    command.args(&valgrind[1..]).arg(program).arg(receiver.url()).arg("8");
    let output = support::run(&mut command);
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(9) && text.contains("4,321"), "{}: {text}", output.status);
}

/// A URL where nobody listens: port 1 of this machine.
fn unreachable(receiver: &Receiver) -> String {
    let url = receiver.url();
    let (_, rest) = url.split_once("/c-tests").unwrap();
    format!("receivers://127.0.0.1:1/c-tests{rest}")
}

#[test]
fn every_bad_argument_of_every_function_gives_a_code() {
    let receiver = Receiver::start();
    let program = support::compile("c/bad_arguments.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(unreachable(&receiver)));
}

#[test]
fn threads_that_logged_end_after_the_library_was_closed() {
    let receiver = Receiver::start();
    let program = support::compile("c/unload.c", &[], receiver.path());
    let mut command = Command::new(program);
    support::succeed(command.arg(support::library()).arg(receiver.url()).arg("50"));
    assert_eq!(receiver.verified(), 50);
}

#[test]
fn a_plugin_with_the_static_library_leaves_no_dangling_handler() {
    let receiver = Receiver::start();
    let plugin = receiver.path().join("plugin.so");
    let mut linker = Command::new("gcc");
    linker.args(["-shared", "-Wl,--gc-sections,--strip-debug", "-o"]).arg(&plugin);
    linker.args(["open_url", "stream", "log", "close"].map(|name| format!("-ulogdrive_{name}")));
    linker.arg("-Wl,--version-script").arg(support::package().join("tests/c/plugin.map"));
    support::succeed(linker.arg(support::library().with_extension("a")).args(["-lm", "-ldl"]));
    // The program takes nothing from the shared library.
    let program = support::compile("c/unload_plugin.c", &["-Wl,--as-needed"], receiver.path());
    support::succeed(Command::new(program).arg(plugin).arg(receiver.url()));
    assert_eq!(receiver.verified(), 1);
}

#[test]
fn refused_socket_options_do_not_stop_delivery() {
    let receiver = Receiver::start();
    let program = support::compile("c/refused_options.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    assert_eq!(receiver.verified(), 1);
}

/// The number of record locks that a process holds.
fn locks_of(pid: u32) -> usize {
    let locks = std::fs::read_to_string("/proc/locks").unwrap();
    locks.lines().filter(|line| line.split_whitespace().nth(4) == Some(&pid.to_string())).count()
}

#[test]
fn a_daemon_that_closes_all_descriptors_keeps_its_files_and_loses_nothing() {
    for (store, before, after) in [("mmap", 200, 200), ("file", 200, 200), ("file", 0, 200)] {
        let receiver = Receiver::start();
        let program = support::compile("c/close_descriptors.c", &[], receiver.path());
        let mut command = Command::new(program);
        command.arg(format!("{}&spool.store={store}", receiver.url()));
        command.args([before.to_string(), after.to_string()]);
        let mut daemon = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(daemon.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "resumed\n");
        support::wait_until("the ring and spool locks", || locks_of(daemon.id()) == 2);
        assert!(daemon.wait().unwrap().success());
        let expected: String = (0..before + after).map(|number| format!("{number}\n")).collect();
        assert_eq!(receiver.lines(&[]), expected);
        assert_eq!(receiver.verified(), before + after);
    }
}

#[test]
fn children_of_a_fork_end_and_the_parent_loses_nothing() {
    let receiver = Receiver::start();
    let program = support::compile("c/fork.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    assert_eq!(receiver.verified(), 40);
}

#[test]
fn a_cancelled_thread_ends_behind_the_call_that_it_is_in() {
    let receiver = Receiver::start();
    let program = support::compile("c/cancel.c", &[], receiver.path());
    let options = "ring.bytes_max=1MiB&ring.full=block&ring.full_deadline=1ms&spool.full=block\
        &spool.bytes_max=16MiB&codec=none";
    support::succeed(Command::new(program).arg(format!("{}&{options}", unreachable(&receiver))));
}

#[test]
fn no_child_of_a_fork_waits_for_a_lock_of_a_thread_that_it_does_not_have() {
    const CHILDREN: u64 = 25;
    const RECORDS: u64 = 20;
    let receiver = Receiver::start();
    let program = support::compile("c/fork_storm.c", &[], receiver.path());
    let mut storm = Command::new(program);
    storm.arg(receiver.url() + "&close.deadline=40s&ring.bytes_max=1MiB&poll.idle=5ms");
    let accepted = support::succeed(storm.args([CHILDREN.to_string(), RECORDS.to_string()]));
    assert_eq!(accepted.trim().parse(), Ok(2 * CHILDREN * RECORDS));
    receiver.verified();
    let children = receiver.lines(&["--topic", "c-tests"]);
    assert_eq!(children.lines().count() as u64, 2 * CHILDREN * RECORDS);
}

#[test]
fn two_copies_of_one_name_in_one_process_leave_each_other_alone() {
    const RECORDS: u64 = 500;
    let receiver = Receiver::start();
    let program = support::compile("c/two_copies.c", &[], receiver.path());
    let other = receiver.path().join("other.so");
    std::fs::copy(support::library(), &other).unwrap();
    let mut command = Command::new(program);
    command.arg(receiver.url()).arg(support::library()).arg(other);
    support::succeed(command.arg(RECORDS.to_string()));
    assert_eq!(receiver.verified(), 4 * 3 * RECORDS);
}

#[test]
fn destructors_of_threads_and_of_the_program_log() {
    let receiver = Receiver::start();
    let program = support::compile("cpp/destructors.cpp", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    let lines = receiver.lines(&[]);
    let count = |text: &str| lines.lines().filter(|line| *line == text).count();
    assert_eq!((count("thread"), count("main"), count("thread-local")), (3, 1, 4), "{lines}");
    // Static destructors run behind our handler: stored, and sent by the next process of the name.
    support::wait_until("what was stored is sent", || {
        let mut drain = Command::new(support::tool());
        drain.arg("drain").arg(receiver.path().join("spool"));
        // It ends with 1 while something is left.
        support::run(drain.args(["--to", &receiver.url(), "--deadline", "50s"]));
        receiver.verified() == 9
    });
}

#[test]
fn what_was_logged_before_and_in_exit_handlers_arrives_without_a_flush() {
    let receiver = Receiver::start();
    let program = support::compile("c/at_exit.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    assert_eq!(receiver.verified(), 2);
}

#[test]
fn threads_start_in_a_host_with_large_thread_local_data() {
    let receiver = Receiver::start();
    let program = support::compile("c/thread_limits.c", &[], receiver.path());
    support::succeed(Command::new(program).args([&receiver.url(), "large"]));
    assert_eq!(receiver.verified(), 1);
}

#[test]
fn refused_records_are_reported_although_no_thread_can_be_started() {
    let receiver = Receiver::start();
    let program = support::compile("c/thread_limits.c", &[], receiver.path());
    let output = support::run(Command::new(program).args([&receiver.url(), "none"]));
    let warnings = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{warnings}");
    assert!(warnings.contains("logdrive: refused 1 record (starting)"), "{warnings}");
}

#[test]
fn a_process_ends_in_bounded_time_while_its_threads_log() {
    let receiver = Receiver::start();
    let program = support::compile("c/exit_while_logging.c", &[], receiver.path());
    // `run` kills what takes a minute.
    support::succeed(Command::new(program).arg(receiver.url()));
}

#[test]
fn a_signal_handler_logs_or_is_refused_as_reentrant() {
    let receiver = Receiver::start();
    let program = support::compile("c/signals.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
}

#[test]
fn every_way_to_log_from_cpp_arrives_exactly() {
    let variants: [(&str, &[&str]); 5] = [
        ("g++", &["-std=c++17"]),
        ("g++", &["-std=c++20"]),
        ("g++", &["-std=c++17", "-fsanitize=address"]),
        ("g++", &["-std=c++17", "-DLOGDRIVE_USE_FMT", "-lfmt"]),
        // The first compiler and library of Debian 12 with <format>.
        ("clang++-19", &["-std=c++20", "-stdlib=libc++", "-DNEEDS_FORMAT"]),
    ];
    for (compiler, options) in variants {
        let receiver = Receiver::start();
        let source = "cpp/everything.cpp";
        let program = support::compile_with(compiler, source, options, receiver.path());
        let accepted = support::succeed(Command::new(program).arg(receiver.url()));
        // One more of the client that was opened first.
        assert_eq!(accepted.trim().parse(), Ok(receiver.verified() - 1), "{options:?}");
    }
}

#[test]
fn a_literal_of_cpp_is_filled_in_and_no_other_text_is_parsed() {
    let long = "x".repeat(2000);
    let expected = [
        (r#"{},"value":"user ada bought a hat"}"#, 1),
        (r#"{},"value":"1 -2.5 true c 3"}"#, 1),
        (r#"{},"value":"{\"json\": 7}"}"#, 1),
        (r#"{},"value":"read /srv/cart"}"#, 1),
        (r#"{},"value":"padded 1 end"}"#, 1),
        (r#"{"path":"/srv/cart"},"value":"read"}"#, 1),
        (&format!(r#"{{}},"value":"{long}"}}"#), 1),
        (r#"{"user":"ada"},"value":"{} of {}"}"#, 2),
        (r#"{"user":"ada"},"value":"{} in {}"}"#, 1),
        (r#"{"user":"ada"},"value":"{} at {}"}"#, 1),
        (r#"{"user":"ada"},"value":"{}"}"#, 1),
        (r#"{"user":"ada"},"value":"GET /{id}"}"#, 1),
        (r#"{"ratio":"1.0"},"value":"ada took 2.3"}"#, 1),
        (r#"{},"value":"**ada 0xff \"\\n\""}"#, 1),
        (r#"{},"value":"-18446744073709551616 0.1 1e+05"}"#, 1),
        (r#"{"a":"1"},"value":"a"}"#, 2),
        (r#"{"b":"1"},"value":"b"}"#, 2),
        (r#"{"ada":"ada"},"value":"ada"}"#, 2),
        (r#"{"n":"1"},"value":"maybe"}"#, 2),
        (r#"{"n":"null"},"value":"maybe"}"#, 2),
        (r#"{},"value":"{} {:s} [invalid format; arguments: ada 1]"}"#, 1),
        (r#"{"user":"ada","grade":"c"},"value":"{} and {}"}"#, 1),
    ];
    for options in [["-std=c++17", "-fsanitize=address"], ["-std=c++20", "-O2"]] {
        let receiver = Receiver::start();
        let program = support::compile("cpp/texts.cpp", &options, receiver.path());
        support::succeed(Command::new(program).arg(receiver.url()));
        let lines = receiver.lines(&["--format", "json"]);
        let lines = lines.lines().filter(|line| !line.contains("logdrive.refused"));
        let found: Vec<_> =
            lines.map(|line| line.split_once("\"attributes\":").unwrap().1).collect();
        for (line, count) in &expected {
            assert_eq!(found.iter().filter(|found| *found == line).count(), *count, "{line}");
        }
        assert_eq!(found.len(), expected.iter().map(|(_, count)| count).sum::<usize>());
    }
}

#[test]
fn cpp_calls_have_the_text_of_fmt_and_std_format() {
    for (compiler, options) in [
        ("g++", ["-DLOGDRIVE_USE_FMT", "-lfmt", "-O1"]),
        ("clang++-19", ["-std=c++20", "-stdlib=libc++", "-O0"]),
    ] {
        let receiver = Receiver::start();
        let program = support::compile_with(compiler, "cpp/dialect.cpp", &options, receiver.path());
        support::succeed(Command::new(program).arg(receiver.url()));
    }
}

#[test]
fn a_callback_that_throws_is_told_when_the_receiver_comes_and_goes() {
    for options in [&["-std=c++17"][..], &["-std=c++17", "-fsanitize=address,undefined"]] {
        let mut receiver = Receiver::start();
        let program = support::compile("cpp/events.cpp", options, receiver.path());
        let mut told =
            Command::new(program).arg(receiver.url()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(told.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "up\n", "{options:?}");
        receiver.kill();
        assert!(told.wait().unwrap().success(), "{options:?}");
    }
}

#[test]
fn the_example_servers_log_every_request() {
    let servers =
        [("examples/c/httpd.c", "libmicrohttpd"), ("examples/cpp/httpd.cpp", "cpp-httplib")];
    for (source, package) in servers {
        let receiver = Receiver::start();
        let flags = support::package_flags(package);
        // Headers of others are not held to our warnings.
        let flags: Vec<_> = flags.iter().map(|flag| flag.replace("-I", "-isystem")).collect();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let program = support::compile(source, &flags, receiver.path());
        let mut server = Command::new(program);
        let mut server =
            server.arg(receiver.url()).arg("0").stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(server.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim().strip_prefix("listening on ").unwrap();
        for (path, status) in [("/", "200 OK"), ("/absent", "404 Not Found")] {
            let mut connection = TcpStream::connect(address).unwrap();
            connection
                .write_all(
                    format!("GET {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n")
                        .as_bytes(),
                )
                .unwrap();
            let mut answer = String::new();
            connection.read_to_string(&mut answer).unwrap();
            assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{source}: {answer}");
        }
        support::succeed(Command::new("kill").arg(server.id().to_string()));
        assert!(server.wait().unwrap().success(), "{source}");
        assert_eq!(receiver.verified(), 3, "{source}");
        let text = receiver.lines(&["--format", "json"]);
        assert!(text.contains("\"path\":\"/absent\""), "{source}: {text}");
    }
}
