//! Turns the pod template of a workload into a command, with its Secrets, as a kubelet would.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::cluster::Cluster;

pub fn pod_template(cluster: &Cluster, workload: &str) -> Value {
    let line = format!("kubectl get -n monitoring {workload} -o jsonpath={{.spec.template}}");
    serde_json::from_str(&cluster.run(&line)).unwrap()
}

/// Returns the keys of a Secret with their values.
pub fn secret(cluster: &Cluster, name: &str) -> Vec<(String, String)> {
    let template = "{{range $key, $value := .data}}{{$key}} {{base64decode $value}}|{{end}}";
    let line = format!("kubectl get -n monitoring secret {name} -o 'go-template={template}'");
    let text = cluster.run(&line);
    let pairs = text.split_terminator('|').map(|pair| pair.split_once(' ').unwrap());
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// `replacements` must cover every address of the cluster.
pub fn command(cluster: &Cluster, workload: &str, replacements: &[(&str, String)]) -> Command {
    let spec = &pod_template(cluster, workload)["spec"];
    let container = &spec["containers"][0];
    let mut text = container["args"].to_string();
    for (from, to) in replacements {
        text = text.replace(from, to);
    }
    assert!(!text.contains(".svc:") && !text.contains("0.0.0.0"), "{text}");

    for mount in items(&container["volumeMounts"]) {
        let volume = items(&spec["volumes"]).find(|volume| volume["name"] == mount["name"]);
        if let Some(source) = volume.and_then(|volume| volume.get("secret")) {
            let dir = tempfile::tempdir_in(cluster.dir()).unwrap().keep();
            write_secret(cluster, source, &spec["securityContext"], &dir);
            text = text.replace(mount["mountPath"].as_str().unwrap(), dir.to_str().unwrap());
        }
    }

    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(serde_json::from_str::<Vec<String>>(&text).unwrap());
    for source in items(&container["envFrom"]) {
        command.envs(secret(cluster, source["secretRef"]["name"].as_str().unwrap()));
    }
    // A pod does not see the rings that another test's sidecar has left in shared memory.
    command.env("LOGDRIVE_RING_DIR", cluster.dir().join("shm"));
    command.env("KUBERNETES_SERVICE_HOST", cluster.address.ip().to_string());
    command.env("KUBERNETES_SERVICE_PORT", cluster.address.port().to_string());
    command
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn write_secret(cluster: &Cluster, source: &Value, security: &Value, dir: &Path) {
    let mut mode = source["defaultMode"].as_u64().unwrap() as u32;
    if security["fsGroup"].is_number() {
        mode |= 0o440;
    } else {
        assert!(security["runAsUser"] == 0 || mode & 0o004 != 0, "only root can read {source}");
    }

    for (key, value) in secret(cluster, source["secretName"].as_str().unwrap()) {
        let path = dir.join(key);
        fs::write(&path, value).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
    }
}
