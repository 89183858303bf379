//! MIT's KDC on a loopback address, with its own configuration and without DNS.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use crate::support::peers::peer_dir;
use crate::support::process::signal;
use crate::support::test_env::TestEnv;
use crate::support::{reserved_address, wait};

/// A process that is killed when dropped, even if it is stopped.
pub struct Process(pub Child);

impl Process {
    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _may_have_ended = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// The realm `LOGS.TEST`, with the keytabs `kafka` (for `kafka/127.0.0.1`) and `shop`.
pub struct Kdc {
    process: Option<Process>,
    address: SocketAddr,
    pub env: TestEnv,
}

impl Kdc {
    pub fn start() -> Self {
        let mut kdc = Self { process: None, address: reserved_address(), env: TestEnv::new() };
        fs::write(kdc.file("krb5.conf"), kdc.configuration()).unwrap();
        kdc.run("sbin/kdb5_util create -s -P made-up");
        kdc.add("kafka/127.0.0.1", "kafka", "");
        kdc.add("shop", "shop", "+requires_preauth");
        kdc.set_running(true);
        kdc
    }

    pub fn file(&self, name: &str) -> String {
        self.env.file(name).display().to_string()
    }

    pub fn add(&self, principal: &str, keytab: &str, options: &str) {
        self.run(&format!("sbin/kadmin.local addprinc -randkey {options} {principal}"));
        self.run(&format!("sbin/kadmin.local ktadd -k {keytab} {principal}"));
    }

    pub fn set_running(&mut self, is_running: bool) {
        self.process = None;
        if is_running {
            self.process = Some(Process::start(self.tool("sbin/krb5kdc -n").stderr(Stdio::null())));
            wait::until("the KDC listens", || TcpStream::connect(self.address).is_ok());
        }
    }

    pub fn set_hanging(&self, is_hanging: bool) {
        signal(self.process.as_ref().unwrap().0.id(), if is_hanging { "STOP" } else { "CONT" });
    }

    /// Returns a command whose default ticket cache is the file `cache`.
    pub fn command(&self, program: impl Into<PathBuf>) -> Command {
        let mut command = Command::new(program.into());
        command.current_dir(self.env.disk()).env_remove("KRB5_CLIENT_KTNAME");
        command.env("KRB5_CONFIG", self.file("krb5.conf")).env_remove("KRB5CCNAME");
        command
    }

    /// Runs one of MIT's tools.
    pub fn run(&self, line: &str) {
        let output = self.tool(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }

    fn tool(&self, line: &str) -> Command {
        let (program, arguments) = line.split_once(' ').unwrap();
        let mut command = self.command(installed(program));
        command.env("KRB5_KDC_PROFILE", self.file("krb5.conf")).env("LD_LIBRARY_PATH", libraries());
        command.args(arguments.split_whitespace());
        command
    }

    fn configuration(&self) -> String {
        format!(
            "[libdefaults]
            default_realm = LOGS.TEST
            default_ccache_name = {dir}/cache
            default_client_keytab_name = {dir}/none
            dns_lookup_kdc = false
            dns_lookup_realm = false
            dns_uri_lookup = false
            dns_canonicalize_hostname = false
            qualify_shortname = \"\"
            rdns = false
            clockskew = 5
            [dbmodules]
            db_module_dir = {libraries}/krb5/plugins/kdb
            [logging]
            kdc = FILE:{dir}/kdc.log
            admin_server = STDERR
            [realms]
            LOGS.TEST = {{
                kdc = {address}
                kdc_listen = {address}
                kdc_tcp_listen = {address}
                max_renewable_life = 1d
                database_name = {dir}/principals
                key_stash_file = {dir}/stash
            }}\n",
            dir = self.env.disk().display(),
            libraries = libraries().display(),
            address = self.address,
        )
    }
}

fn installed(path: &str) -> PathBuf {
    peer_dir("krb5").join("krb5/usr").join(path)
}

fn libraries() -> PathBuf {
    installed(&format!("lib/{}-linux-gnu", std::env::consts::ARCH))
}
