//! Starts nodes of Elasticsearch.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::node::{Node, java};
use crate::support::peers::peer_dir;

const TEMPLATE: &str =
    include_str!("../../../examples/integrations/elasticsearch/data-stream-template.json");
/// Waits until the node can take documents. These builds have no `GET /`.
pub(super) const HEALTH: &str = "GET /_cluster/health?wait_for_status=yellow";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    /// Only this build has the security module.
    Eight,
    Nine,
}

impl Version {
    /// Returns the command for a node with its data in `dir`. Further arguments are settings.
    pub(super) fn command(self, address: SocketAddr, dir: &Path) -> Command {
        let name = if self == Self::Eight { "elasticsearch-8" } else { "elasticsearch-9" };
        let peer = peer_dir(name).join(name);
        fs::create_dir_all(dir.join("config")).unwrap();

        let mut command = java();
        command.args(["-Xmx512m", "--enable-native-access=ALL-UNNAMED", "-cp"]);
        command.arg(format!("{0}:{0}/libs/*", peer.display()));
        command.arg("ElasticsearchNode").arg(peer.join("modules"));
        command.args([address.ip().to_string(), address.port().to_string()]).arg(dir);
        command
    }

    /// Starts a node without security.
    pub(super) fn start(self, address: SocketAddr, dir: &Path) -> Node {
        let mut command = self.command(address, dir);
        if self == Self::Eight {
            command.arg("xpack.security.enabled=false");
        }

        Node::launch(command, address, dir, |node| node.ask(HEALTH, "")["timed_out"] == false)
    }

    /// Starts a node that has the manual's template for the data stream `name`.
    pub(super) fn start_with_stream(self, address: SocketAddr, dir: &Path, name: &str) -> Node {
        let node = self.start(address, dir);
        install(&node, name, &template(name));
        node
    }
}

/// Returns the manual's template, for the data stream `name`.
pub(super) fn template(name: &str) -> Value {
    let mut template: Value = serde_json::from_str(TEMPLATE).unwrap();
    template["index_patterns"] = json!([name]);
    template
}

pub(super) fn install(node: &Node, name: &str, template: &Value) {
    let response = node.ask(&format!("PUT /_index_template/{name}"), &template.to_string());
    assert_eq!(response["acknowledged"], true, "{response}");
}
