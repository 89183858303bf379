//! A kube-apiserver with etcd, on loopback. There are no controllers and no kubelet.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::certificates::Authority;
use crate::support::peers::peer_dir;
use crate::support::{reserved_address, wait};

const START_TIMEOUT: Duration = Duration::from_secs(240);

pub struct Cluster {
    pub address: SocketAddr,
    etcd_address: SocketAddr,
    etcd: Option<Child>,
    server: Option<Child>,
    dir: tempfile::TempDir,
}

impl Cluster {
    pub fn start() -> Self {
        let [address, etcd_address, peer] = [(); 3].map(|()| reserved_address());
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Self { address, etcd_address, etcd: None, server: None, dir };
        cluster.write_credentials();
        cluster.etcd = Some(cluster.spawn(&format!(
            "etcd --data-dir=etcd --listen-client-urls=http://{etcd_address} \
             --advertise-client-urls=http://{etcd_address} --listen-peer-urls=http://{peer} \
             --initial-advertise-peer-urls=http://{peer} --initial-cluster=default=http://{peer}"
        )));
        cluster.start_server();
        cluster
    }

    /// The working directory of all commands. It has `ca.crt`.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn write_credentials(&self) {
        let authority = Authority::new("cluster");
        authority.issue(&self.address.ip().to_string()).write(self.dir(), "server");
        fs::write(self.dir().join("ca.crt"), authority.pem()).unwrap();
        fs::write(self.dir().join("users.csv"), "admin,admin,1,system:masters\n").unwrap();
        let server = format!("https://{}", self.address);
        let cluster = json!({"server": server, "certificate-authority": "ca.crt"});
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": "admin"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        });
        fs::write(self.dir().join("kubeconfig"), config.to_string()).unwrap();
    }

    pub fn start_server(&mut self) {
        self.server = Some(self.spawn(&format!(
            "kube-apiserver --etcd-servers=http://{etcd} --bind-address={ip} --secure-port={port} \
             --advertise-address={ip} --endpoint-reconciler-type=none --authorization-mode=RBAC \
             --tls-cert-file=server.pem --tls-private-key-file=server.key \
             --token-auth-file=users.csv --service-account-issuer=test \
             --service-account-key-file=server.pem --service-account-signing-key-file=server.key \
             --service-cluster-ip-range=10.0.0.0/24",
            etcd = self.etcd_address,
            ip = self.address.ip(),
            port = self.address.port(),
        )));
        wait::within(START_TIMEOUT, "the API server is ready", || {
            let exit = self.server.as_mut().unwrap().try_wait().unwrap();
            let log = self.dir().join("kube-apiserver.log");
            assert_eq!(exit, None, "{}", fs::read_to_string(log).unwrap());
            self.try_run("kubectl get --raw /readyz").is_ok()
        });
    }

    pub fn kill_server(&mut self) {
        kill(self.server.take());
    }

    /// Runs a command line of kubectl or Helm. Returns its output, or else its error message.
    pub fn try_run(&self, line: &str) -> Result<String, String> {
        let output = self.command(line).output().unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout).unwrap()),
            false => Err(String::from_utf8(output.stderr).unwrap()),
        }
    }

    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        self.try_run(line).unwrap()
    }

    /// Creates a pod from the `metadata` and `spec` of `pod`, and returns its log directory's name.
    pub fn create_pod(&self, name: &str, mut pod: Value) -> Result<String, String> {
        pod["apiVersion"] = "v1".into();
        pod["kind"] = "Pod".into();
        pod["metadata"]["name"] = name.into();
        fs::write(self.dir().join("pod.json"), pod.to_string()).unwrap();
        let uid = self.try_run("kubectl create -f pod.json -o jsonpath={.metadata.uid}")?;
        Ok(format!("default_{name}_{uid}"))
    }

    fn spawn(&self, line: &str) -> Child {
        let (program, _) = line.split_once(' ').unwrap();
        let log = File::create(self.dir().join(format!("{program}.log"))).unwrap();
        self.command(line).stderr(log).spawn().unwrap()
    }

    fn command(&self, line: &str) -> Command {
        let words = shlex::split(line).unwrap();
        let mut command =
            Command::new(peer_dir("kubernetes").join("kubernetes/bin").join(&words[0]));
        // The user's own cluster must stay out of reach.
        command
            .env_clear()
            .env("HOME", self.dir())
            .env("KUBECONFIG", self.dir().join("kubeconfig"));
        command.args(&words[1..]).current_dir(self.dir());
        command
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_server();
        kill(self.etcd.take());
    }
}

fn kill(child: Option<Child>) {
    if let Some(mut child) = child {
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
