//! One receiver at one address, and the requests for all that it has besides records.

use std::ops::Range;
use std::path::Path;

use logdrive::internals::cli::accounting::End;
use logdrive::internals::cli::kafka::evidence::{Cursor, DamageKind};
use logdrive::internals::cli::kafka::{ApiKey, Reader, evidence, metadata};
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::segments::{Deleted, uptime};

use crate::consumer::broker::{Request, Response};
use crate::consumer::cluster::{Endpoint, SharedCluster};
use crate::consumer::failure::Failure;
use crate::consumer::topic::{METADATA_VERSIONS, RECEIVER_RETRY_TIME};
use crate::inspect::account::{Account, Damage};
use crate::inspect::expired::Expired;
use crate::inspect::verification::{MARGIN_MS, Period};

/// The position after all ends, or all watermarks.
const END: u64 = u64::MAX;

pub(super) struct Remote {
    pub cluster: SharedCluster,
    pub endpoint: Endpoint,
    /// Tells it from the others, whatever its address.
    pub number: usize,
    /// When its name last had its address.
    pub located_ms: i64,
    /// The ID of its process, once it has stated one.
    pub id: Option<i64>,
    /// Whether it has restarted or moved, and so may have lost records that were read.
    pub has_restarted: bool,
    /// Whether it is only another address of a receiver.
    pub is_alias: bool,
    pub uptime: Vec<Range<i64>>,
    cursor: Cursor,
    damage: Vec<evidence::Damage>,
}

impl Remote {
    pub(super) fn new(cluster: SharedCluster, endpoint: Endpoint, number: usize) -> Self {
        Self {
            cluster,
            endpoint,
            number,
            located_ms: 0,
            id: None,
            has_restarted: false,
            is_alias: false,
            uptime: Vec::new(),
            cursor: Cursor::default(),
            damage: Vec::new(),
        }
    }

    pub(super) fn rewind(&mut self) {
        self.cursor = Cursor::default();
        self.has_restarted = false;
    }

    /// Connects, and learns its ID unless it is too old to have one.
    pub(super) fn identify(&mut self, needs_evidence: bool) -> Result<(), Failure> {
        self.topics()?;
        if self.cluster.borrow().offers(&self.endpoint, ApiKey::Evidence) {
            self.ask(i64::MAX, self.cursor_at_end())?;
        } else if needs_evidence {
            let cause = "it does not serve the ends of runs; it is a relay, or older than 0.2.3";
            return Err(Failure::Fatal(cause.to_owned()));
        }
        Ok(())
    }

    pub(super) fn topics(&self) -> Result<Vec<String>, Failure> {
        let wanted = metadata::Request { topics: None, allow_auto_topic_creation: false };
        let response = self.call(&Request {
            api: ApiKey::Metadata,
            versions: METADATA_VERSIONS,
            encode: &|version, writer| wanted.encode(version, writer),
        })?;
        let found = metadata::Response::decode(response.version, &mut Reader::new(&response.body))?;
        Ok(found.topics.iter().map(|topic| line::plain(topic.name.as_bytes())).collect())
    }

    /// Calls `visit` with the ends and watermarks that are new.
    pub(super) fn read_ends(
        &mut self,
        from_ms: i64,
        visit: &mut dyn FnMut(&End),
    ) -> Result<(), Failure> {
        let of_ends = Cursor { watermarks: END, ..self.cursor };
        self.cursor.ends = self.read_after(from_ms, of_ends, visit)?.ends;
        let of_watermarks = Cursor { ends: END, ..self.cursor };
        self.cursor.watermarks = self.read_after(from_ms, of_watermarks, visit)?.watermarks;
        Ok(())
    }

    fn read_after(
        &mut self,
        since_ms: i64,
        mut cursor: Cursor,
        visit: &mut dyn FnMut(&End),
    ) -> Result<Cursor, Failure> {
        loop {
            let response = self.ask(since_ms, cursor)?;
            for end in &response.ends {
                visit(end);
            }
            if !response.has_more || response.cursor == cursor {
                return Ok(response.cursor);
            }
            cursor = response.cursor;
        }
    }

    /// Reads its uptime, its list of deleted records, and its damage from `since_ms` on.
    pub(super) fn read_status(
        &mut self,
        expired: &mut Expired,
        since_ms: i64,
        now_ms: i64,
    ) -> Result<(), Failure> {
        let response = self.ask(since_ms, self.cursor_at_end())?;
        self.cursor.deleted = response.cursor.deleted;
        if let Some(text) = response.deleted {
            expired.set_list(self.number, Deleted::parse(&text));
        }
        self.damage = response.damage;

        // It is not down merely because its clock is behind.
        self.uptime = response.uptime;
        let recent_ms = response.now_ms.saturating_sub(uptime::PAUSE_MS_MAX);
        if let Some(last) = self.uptime.last_mut().filter(|last| last.end >= recent_ms) {
            last.end = last.end.max(now_ms);
        }
        Ok(())
    }

    pub(super) fn add_damage(&self, period: Period, account: &mut Account) {
        let times = period.since_ms..=period.until_ms.saturating_add(MARGIN_MS);
        for damage in self.damage.iter().filter(|damage| times.contains(&damage.written_ms)) {
            let (list, problem) = match damage.kind {
                DamageKind::Invalid => (&mut account.damaged, Damage::INVALID),
                DamageKind::Torn => (&mut account.torn, Damage::TORN),
                DamageKind::SetAside => (&mut account.set_aside, Damage::SET_ASIDE),
            };
            let path = format!("{}/{}", self.endpoint, line::plain(damage.file.as_bytes()));
            list.push(Damage::at(Path::new(&path), damage.bytes.clone(), problem.to_owned()));
        }
    }

    fn cursor_at_end(&self) -> Cursor {
        Cursor { ends: END, watermarks: END, ..self.cursor }
    }

    fn ask(&mut self, since_ms: i64, cursor: Cursor) -> Result<evidence::Response, Failure> {
        let wanted = evidence::Request { since_ms, cursor };
        let response = self.call(&Request {
            api: ApiKey::Evidence,
            versions: 0..=0,
            encode: &|_version, writer| wanted.encode(writer),
        })?;
        let found = evidence::Response::decode(&mut Reader::new(&response.body))?;
        Failure::check(found.error)?;

        self.has_restarted |= self.id.is_some_and(|id| id != found.receiver_id);
        self.id = Some(found.receiver_id);
        Ok(found)
    }

    /// Repeats a request that fails at once, because its connection may have been closed earlier.
    fn call(&self, request: &Request<'_>) -> Result<Response, Failure> {
        let mut cluster = self.cluster.borrow_mut();
        let deadline = cluster.clock.moment().after(RECEIVER_RETRY_TIME);
        match cluster.call(&self.endpoint, request) {
            Err(_) if cluster.clock.moment() < deadline => cluster.call(&self.endpoint, request),
            outcome => outcome,
        }
    }
}
