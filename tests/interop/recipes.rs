//! Takes the recipes from docs/stores.md and examples/integrations/README.md, and runs their
//! commands against a test's server.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Output};

use logdrive::{Client, Severity};
use serde_json::Value;

use crate::support::test_env::{TestEnv, verify_status};
use crate::support::{REPOSITORY, wait};

pub const MANUAL: &str = concat!(
    include_str!("../../docs/stores.md"),
    include_str!("../../examples/integrations/README.md")
);
/// How each query for `verify` ends.
const VERIFY: &str = "| logdrive verify -";
pub const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// The manual's recipe for `host`, with `address` in its place.
#[derive(Clone, Copy)]
pub struct Recipe {
    pub host: &'static str,
    pub address: SocketAddr,
}

impl Recipe {
    /// Returns the fenced blocks in `language` that name the host.
    pub fn blocks(self, language: &str) -> impl Iterator<Item = String> {
        let blocks = MANUAL.split("```").filter_map(move |block| block.strip_prefix(language));
        let own = blocks.filter(move |block| block.contains(self.host));
        own.map(move |block| block.trim().replace(self.host, &self.address.to_string()))
    }

    pub fn url(self) -> String {
        self.blocks("text").next().unwrap()
    }

    /// Returns the documents that the recipe's query prints.
    pub fn export(self) -> Vec<Value> {
        let output = shell(&self.query());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Waits until a document contains `text`, and returns all documents.
    pub fn export_with(self, text: &str) -> Vec<Value> {
        let mut documents = Vec::new();
        wait::until(&format!("the store has {text}"), || {
            documents = self.export();
            documents.iter().any(|document| document.to_string().contains(text))
        });
        documents
    }

    /// Returns what `verify --json` says about the recipe's query.
    pub fn verify(self) -> Value {
        let output = shell(&format!("{}{VERIFY} --json", self.query()));
        let account: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        let status = verify_status(account["verdict"].as_str().unwrap());
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        account
    }

    /// Logs `count` records to an empty store, and checks that `verify` finds exactly those.
    pub fn assert_complete(self, env: &TestEnv, count: u64) {
        let client = open(env, &format!("{}&watermarks.topic=log-watermarks", self.url()));
        for _ in 0..count {
            client.log(Severity::Info, "paid").unwrap();
        }
        client.close(wait::TIMEOUT).unwrap();

        // A store shows its documents with a delay.
        self.export_with("paid");
        let mut account = Value::Null;
        wait::until("the verdict is complete", || {
            account = self.verify();
            account["verdict"] == "complete" && account["instances"][0]["end"] == "known"
        });
        let [run] = &account["instances"].as_array().unwrap()[..] else { panic!("{account}") };
        assert!(run["name"] == "shop" && run["host"].is_string(), "{account}");
        assert_eq!(run["records"], count, "{account}");
    }

    /// Logs an error, and checks that the store keeps all its parts. Returns its document.
    pub fn assert_keeps_an_error(self, env: &TestEnv) -> Value {
        let attributes = [
            ("exception.type", "KeyError"),
            ("exception.stacktrace", "Traceback"),
            ("trace_id", TRACE_ID),
            ("logger", "billing"),
            ("order", "A4711"),
        ];
        let client = open(env, &self.url());
        let pairs = attributes.map(|(name, value)| (name, value.as_bytes()));
        client.log_with(Severity::Error, "payment failed", &pairs).unwrap();
        client.close(wait::TIMEOUT).unwrap();

        let mut documents = self.export_with("payment failed").into_iter();
        let document = documents.find(|it| it.to_string().contains("payment failed")).unwrap();
        for (name, value) in attributes {
            assert!(document.to_string().contains(value), "{name}: {document}");
        }
        document
    }

    fn query(self) -> String {
        self.blocks("sh").find_map(|block| Some(block.strip_suffix(VERIFY)?.to_owned())).unwrap()
    }
}

pub fn open(env: &TestEnv, url: &str) -> Client {
    Client::open(&format!("{url}&ring.dir={}", env.ring_dir().display())).unwrap()
}

/// Runs commands of the manual as a user does, in the repository and with `logdrive` on the path.
pub fn shell(script: &str) -> Output {
    let binaries = Path::new(env!("CARGO_BIN_EXE_logdrive")).parent().unwrap();
    let path = format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap());

    let mut shell = Command::new("bash");
    shell.args(["-e", "-o", "pipefail", "-c", script]).current_dir(REPOSITORY);
    shell.env("PATH", path).env("no_proxy", "*").output().unwrap()
}
