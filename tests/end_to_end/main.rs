//! Tests of the whole path with real processes and sockets, under kills, cut connections,
//! rejections and closes.
//!
//! Every accepted record must be delivered or reported as lost, nothing else may be delivered, no
//! record may appear twice after deduplication, and each thread's order must hold. See
//! `support::oracle`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod adoption;
mod application;
mod bad_input;
mod blocked_topic;
mod closing;
mod clusters;
mod context;
mod contract;
mod dead_letters;
mod destinations;
mod detectors;
mod directories;
mod error_responses;
mod events;
mod exit;
mod fresh_first;
mod full_disk;
mod id_field;
mod idle;
mod lifecycle;
mod long_lines;
mod network;
mod programs;
mod recovered_settings;
mod refusal_reports;
mod report_topics;
mod shared_name;
mod ship;
mod ship_stalled;
mod signals;
mod slow_link;
mod snapshots;
mod threads;
mod topics;
mod window;
#[cfg(feature = "crash_points")]
mod workers;
