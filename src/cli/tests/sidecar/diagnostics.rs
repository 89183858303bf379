//! The sidecar explains likely mistakes, and logs where it starts to read.

use std::fs::{self, File};

use crate::Host;
use crate::support::wait;

#[test]
fn the_syntax_of_other_shippers_is_explained() {
    let host = Host::new();
    let config = host.env.file("sidecar.toml");
    for (header, line, code, expected) in [
        ("[[tail]]", "exclude = ['*.{gz,zip}', '.*', 'a.log.*']", 0, ""),
        ("[[tail]]", r"exclude = 'gc\.log$'", 0, "looks like a regex"),
        ("[[tail]]", "exclude = '*.gz,gc*'", 0, "commas do not separate globs"),
        ("[[tail]]", r"records = '/^\d{4}-/'", 0, "remove the enclosing slashes"),
        ("[[tail]]", r#"records = "^\d{4}-""#, 2, "use single quotes"),
        ("[[tail]]", "timestamp = '%F %H:%M:%S.%L'", 2, "unknown specifier %L; use `%S%.f`"),
        ("[[tail]]", "[[tail]]\npath = '~/logs/*.log'", 0, "`~/logs/*.log` is used literally"),
        ("[tail]", "", 2, "write [[tail]]"),
    ] {
        fs::write(&config, format!("{header}\npath = '{}'\n{line}", host.pattern())).unwrap();
        let output = host.command(&["--check", "--config"]).arg(&config).output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && log.contains(expected), "{line}: {log}");
        assert_eq!(log.contains("WARN exclude"), line.starts_with("exclude = '"), "{line}: {log}");
    }
}

#[test]
fn the_start_position_is_logged() {
    let mut host = Host::new();
    fs::write(host.log("a.log"), "old\n").unwrap();
    let log = host.env.file("stderr");
    for (start, expected) in [
        ("--start=end", "following 1 file from the end (4 bytes skipped"),
        ("--start=beginning", "following 1 file from the checkpoint (--start does not apply)"),
    ] {
        let mut command = host.command(&["--tail", &host.pattern(), start]);
        host.sidecar = Some(command.stderr(File::create(&log).unwrap()).spawn().unwrap());
        wait::until(expected, || fs::read_to_string(&log).unwrap().contains(expected));
        host.stop();
    }
}
