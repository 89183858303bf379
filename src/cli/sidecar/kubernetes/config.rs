//! The `--kubernetes-*` flags and the `[kubernetes]` section.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use logdrive::internals::cli::config::parse_duration;
use logdrive::internals::cli::record::names;
use serde::Deserialize;

use super::api::ApiServer;

const HEADING: &str = "Kubernetes (see docs/sidecar.md)";
/// Where Kubernetes mounts a pod's service account.
const CREDENTIALS: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const NODE_BYTES_MAX: usize = 253;

// clap would show a doc comment as help.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct KubernetesFlags {
    /// Add the labels and owners of this node's pods to their logs, and skip pods with the
    /// annotation logdrive.io/exclude=true
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    kubernetes_node: Option<String>,
    /// Also add this annotation of a pod. May be repeated
    #[arg(long, value_name = "KEY", help_heading = HEADING)]
    kubernetes_annotation: Vec<String>,
    /// Name each pod's service by OpenTelemetry's rules, in the attributes service.name,
    /// service.namespace and service.version
    #[arg(long, help_heading = HEADING)]
    kubernetes_service_names: bool,
    /// The terminationGracePeriodSeconds of the sidecar's pod, such as 60s. Within it, a sidecar
    /// that is stopped keeps reading while another pod is terminating [default: 0s; with
    /// --drain-on-exit, what the API server shows, or else 30s]
    #[arg(long, value_name = "DURATION", help_heading = HEADING)]
    kubernetes_grace_period: Option<String>,
    /// Directory with the files token and ca.crt [default: that of the pod's service account]
    #[arg(long, value_name = "DIR", help_heading = HEADING)]
    kubernetes_credentials: Option<PathBuf>,
}

impl KubernetesFlags {
    /// Returns the configuration file's `section` with the flags applied.
    pub(crate) fn apply(&self, section: Option<Kubernetes>) -> Option<Kubernetes> {
        let has_section = section.is_some();
        let mut merged = section.unwrap_or_default();
        merged.node = self.kubernetes_node.clone().or(merged.node);
        merged.annotations.extend_from_slice(&self.kubernetes_annotation);
        merged.service_names |= self.kubernetes_service_names;
        merged.grace_period = self.kubernetes_grace_period.clone().or(merged.grace_period);
        merged.credentials = self.kubernetes_credentials.clone().or(merged.credentials);
        (has_section || merged != Kubernetes::default()).then_some(merged)
    }
}

/// The `[kubernetes]` section.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub(crate) struct Kubernetes {
    node: Option<String>,
    /// `--kubernetes-annotation`
    #[serde(default)]
    pub(super) annotations: Vec<String>,
    #[serde(default)]
    pub(super) service_names: bool,
    grace_period: Option<String>,
    credentials: Option<PathBuf>,
}

impl Kubernetes {
    pub(crate) fn node(&self) -> &str {
        self.node.as_deref().unwrap_or_default()
    }

    /// Returns the grace period, if one is set. [`Kubernetes::check`] refuses an invalid one.
    pub(crate) fn grace_period(&self) -> Option<Duration> {
        parse_duration(self.grace_period.as_deref()?)
    }

    pub(super) fn credentials(&self) -> &Path {
        self.credentials.as_deref().unwrap_or(Path::new(CREDENTIALS))
    }

    /// Checks the node's name and the grace period.
    pub(crate) fn check(&self) -> Result<(), Box<dyn Error>> {
        let node = self.node();
        if !names::is_plain(node, NODE_BYTES_MAX) {
            let fix = "set --kubernetes-node to the pod's spec.nodeName";
            return Err(format!("invalid node name `{node}`: {fix}").into());
        }

        if let Some(text) = &self.grace_period
            && self.grace_period().is_none()
        {
            return Err(
                format!("invalid grace period `{text}`: use a duration such as `60s`").into()
            );
        }
        Ok(())
    }

    /// Checks the server's address and the credentials, without connecting.
    pub(crate) fn check_credentials(&self) -> Result<(), Box<dyn Error>> {
        Ok(ApiServer::new(self)?.check_credentials()?)
    }
}
