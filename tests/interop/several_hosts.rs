//! The manual's recipe for receivers on several hosts, with real SSHFS mounts.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::support::peers::peer_dir;
use crate::support::test_env::TestEnv;
use crate::support::{DEADLINE, ReceiverProcess};

const HOSTS: [&str; 2] = ["logs1", "logs2"];
/// Stands in for the network: it runs the command in the host's directory.
const SSH: &str = r#"while [ "${1#-}" != "$1" ]; do shift; done
cd "$HOSTS_DIR/$1" && shift && exec sh -c "$*""#;

/// The directory in which the recipe runs. Dropping it removes the mounts.
struct Workstation(PathBuf);

impl Workstation {
    fn new(dir: PathBuf) -> Self {
        fs::create_dir_all(dir.join("bin")).unwrap();
        for (name, script) in [("ssh", SSH), ("sudo", r#"exec "$@""#)] {
            let path = dir.join("bin").join(name);
            fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        Self(dir)
    }

    fn run(&self, script: &str, hosts_dir: &Path) -> Output {
        let built = Path::new(env!("CARGO_BIN_EXE_logdrive")).parent().unwrap().display();
        let path = format!("{}/bin:{built}:{}", self.0.display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script.replace("/var/lib/logdrive", "data")]).current_dir(&self.0);
        shell.env("PATH", path).env("HOSTS_DIR", hosts_dir).output().unwrap()
    }
}

impl Drop for Workstation {
    fn drop(&mut self) {
        for host in HOSTS {
            let _may_be_unmounted =
                Command::new("fusermount3").arg("-uz").arg(self.0.join(host)).status();
        }
    }
}

/// Returns the shell blocks of the recipe.
fn recipe() -> Vec<&'static str> {
    let page = include_str!("../../docs/receivers.md");
    let (_, section) = page.split_once("## Receivers on several hosts").unwrap();
    let blocks = section.split("\n## ").next().unwrap().split("```sh\n").skip(1);
    blocks.map(|block| block.split_once("```").unwrap().0).collect()
}

#[test]
fn the_recipe_searches_and_verifies_receivers_on_several_hosts() {
    peer_dir("sshfs");
    let env = TestEnv::new();
    let hosts_dir = env.file("hosts");
    let receivers = HOSTS.map(|host| {
        fs::create_dir_all(hosts_dir.join(host)).unwrap();
        ReceiverProcess::start(&hosts_dir.join(host).join("data"), &[])
    });
    for receiver in &receivers {
        let client = env.client(&[receiver.address], "name=shop");
        logdrive::info!(client, order = "A4711", "paid");
        logdrive::info!(client, order = "B1", "paid");
        client.close(DEADLINE).unwrap();
    }
    let workstation = Workstation::new(env.file("workstation"));
    let [mounted, remote] = recipe()[..] else { panic!("{:?}", recipe()) };
    for script in [mounted, remote] {
        let output = workstation.run(script, &hosts_dir);
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(text.matches("INFO paid order=").count(), 2, "{text}");
        assert_eq!(text.ends_with("2 runs that reached a receiver\n"), script == mounted, "{text}");
    }
}
