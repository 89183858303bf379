//! One module per subcommand, each with its `Arguments` and a `run` function.

pub(crate) mod cat;
pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod dump;
pub(crate) mod exporter;
pub(crate) mod level;
pub(crate) mod manual;
pub(crate) mod receive;
pub(crate) mod run;
pub(crate) mod ship;
pub(crate) mod sidecar;
pub(crate) mod sites;
pub(crate) mod spool;
pub(crate) mod top;
pub(crate) mod verify;
