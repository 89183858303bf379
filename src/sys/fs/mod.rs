//! Files, directories, file locks and standard streams.
//!
//! A file that stays open is a [`Descriptor`](descriptor::Descriptor), because the application may
//! close it. This folder may use only the rest of `sys`.

pub(crate) mod allocate;
pub(crate) mod close_on_fork;
pub(crate) mod descriptor;
pub(crate) mod file;
pub(crate) mod file_id;
pub(crate) mod file_lock;
pub(crate) mod lock;
pub(crate) mod owner;
pub(crate) mod reopen;
pub(crate) mod shared_file;
pub(crate) mod standard_stream;
pub(crate) mod stderr;
pub(crate) mod stream;
