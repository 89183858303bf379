//! The metadata of a node's pods, from the Kubernetes API server.
//!
//! ```text
//! API server --> api --> watcher --> cache <-- the file source (files::pods)
//! ```
//!
//! Only the watcher talks to the server. Each destination with files has its own watcher
//! and cache, because each reads at its own pace.

mod api;
mod cache;
mod config;
mod metadata;
mod watcher;

pub(crate) use cache::{PodCache, Refresh};
pub(crate) use config::{Kubernetes, KubernetesFlags};
pub(crate) use metadata::{Activity, PodKey, PodMetadata};
pub(crate) use watcher::PodWatcher;
