//! Level directives, context and the rate limit through a whole pipeline.

use std::fs;

use logdrive::{Client, Context};

use crate::support::test_env::TestEnv;
use crate::support::wait::{self, TIMEOUT};

fn open(env: &TestEnv, options: &str) -> Client {
    let (file, rings) = (env.memory_file("main"), env.ring_dir());
    Client::open(&format!("file://{}?ring.dir={}&{options}", file.display(), rings.display()))
        .unwrap()
}

/// The lines of a file, without their timestamps.
fn lines(env: &TestEnv, name: &str) -> Vec<String> {
    let text = fs::read_to_string(env.memory_file(name)).unwrap_or_default();
    text.lines().filter_map(|line| Some(line.split_once(' ')?.1.to_owned())).collect()
}

#[test]
fn a_more_verbose_destination_gets_what_the_directives_reject() {
    let env = TestEnv::new();
    let all = format!("destination.all=file://{}?level=debug", env.memory_file("all").display());
    let client = open(&env, &format!("level=info,db=debug&{all}"));
    let _scope = Context::new().with("user", "ada").enter();
    for n in 0..2 {
        logdrive::debug!(client, "root {n}");
        logdrive::debug!(client.named("db"), "named {n}");
        client.debug("text");
        logdrive::trace!(client, "nowhere");
    }
    client.close(TIMEOUT).unwrap();
    let named = |n| format!("DEBUG named {n} logger=db user=ada");
    assert_eq!(lines(&env, "main"), [named(0), named(1)]);
    let pass = |n| [format!("DEBUG root {n} user=ada"), named(n), "DEBUG text user=ada".to_owned()];
    assert_eq!(lines(&env, "all"), [pass(0), pass(1)].concat());
}

#[test]
fn suppressed_records_are_summarized_after_the_last_burst_and_at_close() {
    let env = TestEnv::new();
    let client = open(&env, "site.rate_max=10/s");
    let burst = || (0..1000).for_each(|n| logdrive::info!(client, "noisy {n}"));
    let counts = || {
        let lines = lines(&env, "main");
        let count = |line: &String| {
            let rest = line.strip_prefix("INFO logdrive: site.rate_max suppressed ")?;
            rest.split(' ').next()?.parse::<usize>().ok()
        };
        let logged = lines.iter().filter(|line| line.starts_with("INFO noisy")).count();
        (logged, lines.iter().filter_map(count).sum::<usize>())
    };
    burst();
    wait::until("the burst is summarized", || matches!(counts(), (a, b) if a + b == 1000));
    burst();
    let suppressed = client.suppressed_records();
    client.close(TIMEOUT).unwrap();
    assert_eq!(counts(), (2000 - suppressed as usize, suppressed as usize));
    assert!((1500..=1980).contains(&suppressed), "{suppressed}");
}
