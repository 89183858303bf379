//! One request on its way to the read thread, and its response on the way back.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::outputs::kafka::broker::{Read, ReplyTo};
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::EncodeError;
use crate::receiver::store::Store;

/// Why a request gets no response, so that its connection must be closed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error("reading has failed because of a defect; please report it")]
    Defect,
}

#[derive(Debug)]
pub(crate) struct Job {
    pub(super) frame: Vec<u8>,
    pub(super) reply_to: ReplyTo,
    /// The directory and the readable end offset of each requested topic that exists.
    topics: HashMap<String, (PathBuf, u64)>,
    pub(crate) response: OnceLock<Result<Vec<u8>, ReadError>>,
}

impl Job {
    /// `frame` is the encoding of `read`.
    pub(crate) fn new(frame: &[u8], reply_to: ReplyTo, read: &Read<'_>, store: &Store) -> Self {
        let names = match read {
            Read::Fetch(request) => request.topics.iter().map(|it| it.name).collect(),
            Read::ListOffsets(request) => request.topics.iter().map(|it| it.name).collect(),
            Read::Evidence(_) => Vec::new(),
        };

        let mut topics = HashMap::new();
        for name in names {
            if let Some((dir, end)) = store.files_of(name) {
                topics.insert(name.to_owned(), (dir.to_owned(), end));
            }
        }
        Self { frame: frame.to_vec(), reply_to, topics, response: OnceLock::new() }
    }

    /// Returns a partition's directory and the offset up to which it may be read, or `None` for an
    /// unknown topic. Fails if `partition` is not 0.
    pub(super) fn files(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<Option<(&Path, u64)>, ErrorCode> {
        if partition != 0 {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        Ok(self.topics.get(topic).map(|(dir, end)| (dir.as_path(), *end)))
    }
}
