//! The fault suite: what users ask of a logging library afterwards, "was anything lost?", answered
//! for one fault after the other. Real processes, signals, disks and sockets; one oracle
//! (`support::oracle`).
//!
//! Each fault is a test, or *row* (docs/testing.md), and prints one line: fault, runs, figures, the
//! oracle's difference, the seed. `.ci/faults` runs them and prints the table. From the
//! environment:
//!
//! | name | what it does |
//! |---|---|
//! | `TEST_FACTOR` | multiplies the runs of each row (`0.1`, `1`); `soak`: as `make soak` |
//! | `FAULTS_SEED` | repeats what a printed seed stands for |
//! | `FAULTS_REPORT` | a file to which each row's line is appended |

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod application;
mod arena;
mod backlog;
mod c_program;
mod canaries;
mod clock;
mod cluster;
mod crash_points;
mod damage;
mod delivered;
mod destinations;
mod disk_full;
mod exit;
mod file_output;
mod fork;
mod host;
mod identity;
mod kill;
mod lifetimes;
mod limits;
mod mount;
mod odd_file_systems;
mod oracle_fails;
mod pause;
mod power_cut;
mod rebuilt;
mod receiver_kill;
mod recorder;
mod refusals;
mod row;
mod shared_memory;
mod sidecar;
mod sizes;
mod syscalls;
mod vanish;
mod wrap;
