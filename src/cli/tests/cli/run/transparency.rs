//! The program and its caller see no difference.

use super::{Host, field};

/// Runs a bash script without a wrapper in `$W`, and then with `logdrive run`.
#[track_caller]
fn assert_same(host: &Host, script: &str) {
    let [bare, wrapped] = ["env", "$LOGDRIVE run --"].map(|wrapper| {
        let script = script.replace("$W", wrapper);
        host.command("timeout").args(["60", "bash", "-c", &script]).output().unwrap()
    });
    assert!(bare.status.success() && !bare.stdout.is_empty(), "{script}: {bare:?}");
    assert_eq!(wrapped, bare, "{script}");
}

#[test]
fn the_program_inherits_what_the_caller_gives_it() {
    let host = Host::new();
    for script in [
        "$W printf '[%s]' --help '' 'a b' -- '$HOME'",
        "ulimit -Sn 512; $W sh -c 'env | grep -v ^_= | sort; ulimit -n; umask'",
        "$W ls /proc/self/fd 7</dev/null",
        "$W sh -c 'for n in 0 1 2; do [ -e /dev/fd/$n ] || echo $n >&3; done' 3>&1 <&- >&- 2>&-",
    ] {
        assert_same(&host, script);
    }
}

#[test]
fn the_program_inherits_the_signal_mask_and_dispositions() {
    let host = Host::new();
    // The C library owns signals 32 and 33, so only the lower ones are compared.
    let show = r#"$W grep -E '^Sig(Blk|Ign)' /proc/self/status |
        while read -r name mask; do echo $name $((0x$mask & 0x7fffffff)); done"#;
    assert_same(&host, show);
    assert_same(&host, &format!("env --ignore-signal=PIPE,HUP,CHLD --block-signal=TERM {show}"));
}

#[test]
fn the_console_gets_every_byte_at_once_and_in_order() {
    let host = Host::new();
    for script in [
        "seq 20000 | gzip -n | $W cat | cksum",
        "rm -f go; mkfifo go; $W sh -c 'printf ask; cat go' | { head -c 3; echo on >go; cat; }",
        "$W sh -c 'echo reopened >/dev/stdout'",
        "$W sh -c 'for i in $(seq 300); do echo out $i; echo err $i >&2; done' 2>&1",
    ] {
        assert_same(&host, script);
    }

    let records = host.records();
    let last_line = records.iter().find(|it| field(it, "value") == "err 300").unwrap();
    assert_eq!(field(last_line, "stream"), "combined");
}

#[test]
fn a_large_last_write_of_node_js_reaches_a_file() {
    // Node.js writes like this before `process.exit`.
    let write = "dd if=/dev/zero bs=400000 count=1 oflag=nonblock status=none";
    let node = format!("echo 'exec {write}' >node; chmod +x node");
    assert_same(&Host::new(), &format!("{node}; $W ./node >out; wc -c <out"));
}

#[test]
fn another_program_gets_a_pipe_of_the_default_size() {
    let host = Host::new();
    // 1032 is F_GETPIPE_SZ.
    let size = "perl -e 'print fcntl(STDOUT, 1032, 0)'";
    let script = format!("$LOGDRIVE run -- {size} >out; cat out; echo; {size} | cat");

    let output = host.command("sh").args(["-c", &script]).output().unwrap();
    let (wrapped, plain) = super::text(&output.stdout).split_once('\n').unwrap();
    assert!(plain.parse::<u32>().is_ok() && wrapped == plain, "{wrapped} and {plain}");
}

#[test]
fn lines_stay_whole_on_a_pipe_that_another_program_shares() {
    let host = Host::new();
    // awk writes each line by itself. The reader takes small pieces, so the pipe is mostly full.
    let script = r#"print() {
            $W awk -v line=$(printf %099d 0 | tr 0 $1) \
                'BEGIN { while (count++ < 3000) { print line; fflush() } }'
        }
        { print a & print b; wait; } | dd bs=16 status=none | sort | uniq -c"#;
    assert_same(&host, script);
}

#[test]
fn peers_notice_when_the_other_side_leaves() {
    let host = Host::new();
    for script in [
        "$W yes $(printf %01000d 0) | head -c 1; echo ${PIPESTATUS[0]}",
        // Already the first write after the reader's departure fails.
        r#"$W sh -c 'echo a; until grep -q gone state; do sleep 0.01; done; echo b; exit 9' |
            { head -n 1; exec <&-; sleep 1; echo gone >state; }; echo ${PIPESTATUS[0]}; >state"#,
        "rm -f go; mkfifo go; $W sh -c 'exec 3>&-; cat go >&2' 3>&1 >&2 | { cat; echo closed | tee go; }",
    ] {
        std::fs::write(host.env.file("state"), "").unwrap();
        assert_same(&host, script);
    }
}

#[test]
fn a_descendant_that_keeps_the_pipe_is_neither_awaited_nor_killed() {
    let host = Host::new();
    let script = "rm -f go; mkfifo go; $W sh -c '(cat go; echo still here) &'; echo late >go";
    assert_same(&host, script);

    let end = host.last_record();
    assert!(field(&end, "value").ends_with("its remaining processes is not sent"), "{end}");
}
