//! The agent and the bridge of examples/integrations/scribe. The agent's source is also the Scribe
//! server to which the bridge sends.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::namespace::{Namespace, Peer, host_port, receiver};
use crate::support::peers::{peer_dir, scripts_dir};
use crate::support::test_env::{TestEnv, run};
use crate::support::{REPOSITORY, wait};

const SCRIBE_PORT: u16 = 1463;
const BRIDGE_PORT: u16 = 8463;
const BRIDGE_LOG: &str = "bridge.log";

struct Site {
    env: TestEnv,
    namespace: Namespace,
}

fn example(name: &str) -> PathBuf {
    Path::new(REPOSITORY).join("examples/integrations/scribe").join(name)
}

fn peer_file(name: &str) -> PathBuf {
    peer_dir("flume-scribe").join("flume-scribe").join(name)
}

fn message(number: u32) -> String {
    format!("message {number} 订单")
}

impl Site {
    fn agent(&self) -> Peer {
        let text = fs::read_to_string(example("from-scribe.conf")).unwrap();
        let text = text.replace("/var/lib/flume", self.env.disk().to_str().unwrap());
        let config = self.env.file("flume.conf");
        fs::write(&config, text.replace("logs1:9092", &host_port(0))).unwrap();

        let mut command = self.namespace.command("java");
        command.args(["-XX:TieredStopAtLevel=1", "-Xmx256m", "-Dfile.encoding=UTF-8"]);
        command.arg("-cp").arg(peer_file("libs/*"));
        command.args(["org.apache.flume.node.Application", "--name", "agent", "--conf-file"]);
        Peer::start(&self.namespace, command.arg(config), SCRIBE_PORT)
    }

    fn python(&self, script: PathBuf) -> Command {
        let mut command = self.namespace.command(peer_file("bin/python").to_str().unwrap());
        command.arg(script);
        command
    }

    fn bridge(&self) -> Peer {
        let mut command = self.python(example("bridge.py"));
        command.args([BRIDGE_PORT, SCRIBE_PORT].map(|port| format!("127.0.0.1:{port}")));
        command.stderr(fs::File::create(self.env.file(BRIDGE_LOG)).unwrap());
        Peer::start(&self.namespace, &mut command, BRIDGE_PORT)
    }

    fn file_of(&self, numbers: Range<u32>) -> PathBuf {
        let path = self.env.file(&format!("messages-{}", numbers.start));
        fs::write(&path, String::from_iter(numbers.map(|it| message(it) + "\n"))).unwrap();
        path
    }

    /// A Scribe client that sends `file` in the category `inward`.
    fn client(&self, file: &Path) -> Command {
        let mut command = self.python(scripts_dir().join("scribe_client.py"));
        command.arg("inward").arg(file);
        command
    }

    /// Sends `file` through the bridge, in the category `outward`.
    fn ship(&self, file: &Path) -> Command {
        let url = format!("http://127.0.0.1:{BRIDGE_PORT}/outward?name=shop");
        let mut command = self.namespace.command(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["ship", "--to", &url, "--deadline", "3m", "--spool"]);
        command.arg(self.env.spool_dir()).arg(file);
        command
    }

    /// Returns once both routes have acknowledged the messages.
    fn send(&self, numbers: Range<u32>) {
        let file = self.file_of(numbers);
        assert!(self.client(&file).status().unwrap().success());
        assert!(self.ship(&file).status().unwrap().success());
    }

    fn stored(&self, topic: &str) -> Vec<String> {
        // It fails until there is a segment.
        let (_code, printed) = run("cat", &[self.env.receiver_dir(0)], &["--topic", topic]);
        String::from_utf8(printed).unwrap().lines().map(str::to_owned).collect()
    }

    fn wait_for(&self, count: u32) {
        let expected = BTreeSet::from_iter((0..count).map(message));
        let message_of = |document: &String| {
            let document: serde_json::Value = serde_json::from_str(document).ok()?;
            Some(document["message"].as_str()?.to_owned())
        };
        wait::within(2 * wait::TIMEOUT, "the receiver has every message of both routes", || {
            let outward = BTreeSet::from_iter(self.stored("outward").iter().filter_map(message_of));
            outward == expected && BTreeSet::from_iter(self.stored("inward")) == expected
        });
    }
}

#[test]
fn neither_route_loses_a_message_through_kills() {
    let site = Site { env: TestEnv::new(), namespace: Namespace::new() };
    let start_receiver = || receiver(&site.namespace, 0, &site.env.receiver_dir(0));
    let (first_receiver, agent, bridge) = (start_receiver(), site.agent(), site.bridge());
    site.send(0..1_000);
    site.wait_for(1_000);

    // These are only in the agent's channel when it is killed.
    first_receiver.kill();
    site.send(1_000..2_000);
    drop(agent);

    // The bridge must not acknowledge these.
    let file = site.file_of(2_000..3_000);
    let mut ship = site.ship(&file).spawn().unwrap();
    let log = || fs::read_to_string(site.env.file(BRIDGE_LOG)).unwrap();
    wait::until("the bridge refuses them", || log().contains("Connection refused"));
    drop(bridge);

    let _restarted = (start_receiver(), site.agent(), site.bridge());
    assert!(site.client(&file).status().unwrap().success());
    assert!(ship.wait().unwrap().success());
    site.wait_for(3_000);
}
