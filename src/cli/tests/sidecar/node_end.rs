//! The stop of a node's sidecar, beside pods that run, terminate or have finished.
//!
//! A deleted pod has a `deletionTimestamp`, and logs until its containers have ended. A finished or
//! evicted pod stays in the API server, and only a selector for its phase tells it from the others.

use std::fs;

use serde_json::{Value, json};

use crate::Host;
use crate::api_server::{ApiServer, Exchange};
use crate::kubernetes::{command, pod};
use crate::support::listeners::Metrics;
use crate::support::{process_loopback_ip, reserved_address, wait};
use crate::verdict::verdict;

struct Node {
    host: Host,
    server: ApiServer,
}

impl Node {
    fn new() -> Self {
        let host = Host::new();
        let server = ApiServer::start(process_loopback_ip(), &host.log(""));
        Self { host, server }
    }

    /// Starts a sidecar that sees `pods` and ships `text`, and sends it SIGTERM. Returns its watch.
    fn run_and_terminate(&mut self, flags: &[&str], pods: &[Value], text: &str) -> Exchange {
        let metrics = Metrics(reserved_address());
        let mut command = command(&self.host, &self.server, "node-1");
        command.args(flags).arg(format!("--metrics={}", metrics.0));
        self.host.sidecar = Some(command.spawn().unwrap());

        let watch = self.server.list_and_watch(pods);
        self.host.pod_attributes("shop_web_1", text);
        wait::until("it watches the pods", || metrics.sum("kubernetes_up") == 1);
        self.host.signal("-TERM");
        watch
    }

    /// Waits for the sidecar's exit, and checks whether it has reported its absence.
    #[track_caller]
    fn assert_exit(&mut self, is_absent: bool) {
        let sidecar = self.host.sidecar.as_mut().unwrap();
        wait::until("the sidecar exits", || sidecar.try_wait().unwrap().is_some());
        assert!(sidecar.wait().unwrap().success());

        let (passes, line) = verdict(&self.host);
        let names_absence = line.contains("may not have read what was written since");
        assert_eq!((passes, names_absence), (!is_absent, is_absent), "{line}");
    }
}

fn owned_by(kind: &str) -> Value {
    let mut pod = pod("1", "web");
    pod["metadata"]["ownerReferences"] = json!([{"kind": kind, "name": "web"}]);
    pod
}

fn annotated(key: &str, value: &str) -> Value {
    let mut pod = pod("2", "web");
    pod["metadata"]["annotations"] = json!({key: value});
    pod
}

fn terminating(mut pod: Value) -> Value {
    pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    pod
}

/// Longer than any test, so that a needless wait fails it.
const LONG_GRACE: &str = "--kubernetes-grace-period=1h";

#[test]
fn a_pod_that_can_still_log_makes_the_node_unknown_until_the_next_run() {
    let mut node = Node::new();
    let of_node = vec![
        // The sidecar's own pod.
        terminating(owned_by("DaemonSet")),
        annotated("kubernetes.io/config.mirror", "abc"),
        terminating(annotated("logdrive.io/exclude", "true")),
    ];
    let cases = [
        (vec![owned_by("ReplicaSet")], true),
        // The only pod was evicted.
        (vec![], false),
        (vec![owned_by("Job")], true),
        (of_node, false),
        (vec![pod("1", "without an owner")], true),
    ];
    for (index, (unfinished, is_absent)) in cases.into_iter().enumerate() {
        let all = [owned_by("ReplicaSet")];
        let _watch = node.run_and_terminate(&[LONG_GRACE], &all, &format!("line {index}"));
        node.server.request_unfinished().list(&unfinished);
        node.assert_exit(is_absent);
    }
}

#[test]
fn the_last_lines_of_a_terminating_pod_arrive() {
    let mut node = Node::new();
    let pods = [terminating(owned_by("ReplicaSet"))];
    let _watch = node.run_and_terminate(&[LONG_GRACE], &pods, "first");
    for text in ["shutting down", "still shutting down"] {
        node.server.request_unfinished().list(&pods);
        node.host.write_pod_log("shop_web_1", text);
    }

    let list = node.server.request_unfinished();
    node.host.write_pod_log("shop_web_1", "last");
    list.list(&[]);
    node.assert_exit(false);
    assert_eq!(node.host.texts(4), ["first", "shutting down", "still shutting down", "last"]);
}

/// `helm uninstall` removes the sidecar's permissions, but does not end its watch.
#[test]
fn the_watch_replaces_a_list_that_is_refused() {
    let mut node = Node::new();
    let web = terminating(owned_by("ReplicaSet"));
    let mut watch = node.run_and_terminate(&[LONG_GRACE], std::slice::from_ref(&web), "first");
    node.server.request_unfinished().respond(403);
    node.host.pod_attributes("shop_web_1", "last");

    watch.event("DELETED", &web);
    node.assert_exit(false);
}

#[test]
fn a_pod_that_outlasts_the_wait_makes_the_node_unknown() {
    // The stop needs two deadlines of a minute and 2 s. Without a flag, there is no wait.
    for flags in [&["--kubernetes-grace-period=123s"][..], &[]] {
        let mut node = Node::new();
        let _watch = node.run_and_terminate(flags, &[terminating(owned_by("Job"))], "first");
        node.assert_exit(true);
    }
}

#[test]
fn a_draining_sidecar_takes_the_grace_period_from_its_own_pod() {
    let host_name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    let mut own = terminating(pod("2", "logdrive"));
    own["metadata"]["name"] = host_name.trim().into();
    // The default of 30 s would leave no time to wait, beside two deadlines of a minute.
    own["metadata"]["deletionGracePeriodSeconds"] = 3600.into();
    let pods = [terminating(owned_by("Job")), own];

    let mut node = Node::new();
    let _watch = node.run_and_terminate(&["--drain-on-exit"], &pods, "first");
    node.server.request_unfinished().list(&pods);
    node.server.request_unfinished().list(&pods[1..]);
    node.assert_exit(false);
}

#[test]
fn a_sidecar_that_has_never_seen_the_pods_reports_its_absence() {
    let mut node = Node::new();
    let mut command = command(&node.host, &node.server, "node-1");
    node.host.sidecar = Some(command.arg(LONG_GRACE).spawn().unwrap());
    let _unanswered = node.server.request("Bearer first");
    node.host.write_pod_log("shop_web_1", "first");

    node.host.signal("-TERM");
    node.assert_exit(true);
}
