//! HTTP and syslog servers for the simulation. They find records by the `~` around their text.

use std::collections::BTreeSet;

use super::*;

/// Texts that make a request fail: `CRASH` with status 500, and `RESET` with a connection reset.
pub(super) const CRASH: &str = "crash";
pub(super) const RESET: &str = "reset";

/// The topic that servers refuse while `Script::is_blocked` is set. Its records start with its
/// name.
pub(super) const BLOCKED: &str = "blocked";

/// How the servers behave, and what they have seen.
#[derive(Default)]
pub(super) struct Script {
    pub(super) is_blocked: bool,
    /// If set, every request with a record of the blocked topic gets this status.
    pub(super) blocked_status: Option<&'static str>,
    /// If set, the first server answers every request with this status and any headers that follow
    /// it.
    pub(super) status: Option<&'static str>,
    /// The number, counted from 1, of one request to which `status` does not apply.
    pub(super) exempt_request: Option<usize>,
    /// If set, `status` does not apply to requests whose number is a multiple of this.
    pub(super) exempt_period: Option<usize>,
    /// Kafka servers reject a batch with an older record.
    pub(super) age_ms_max: Option<i64>,
    /// The timestamps of the records that Kafka servers have accepted.
    pub(super) timestamps: Vec<i64>,
    /// The percentage of requests and bulk items that fail at random.
    pub(super) failing_percent: u64,
    pub(super) records_max: Option<usize>,
    pub(super) requests: usize,
    /// The number of requests that were a synthetic probe.
    pub(super) synthetic_probes: usize,
    /// If set, those get this status.
    pub(super) synthetic_status: Option<&'static str>,
    /// Records of OTLP requests that got status 400.
    pub(super) unretriable: BTreeSet<String>,
}

fn records_in(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    text.split("<~").skip(1).map(|rest| rest.split("~>").next().unwrap().to_owned()).collect()
}

impl Network {
    pub(super) fn serve_syslog(&mut self, index: usize) {
        let connection = &mut self.connections[index];
        for record in records_in(&std::mem::take(&mut connection.unread)) {
            if record.contains(RESET) {
                return connection.reset(self.now);
            }
            self.receivers[connection.receiver].lines.push(record);
        }
    }

    pub(super) fn serve_post(&mut self, index: usize, request: &[u8]) {
        let (mut records, server) = (records_in(request), self.connections[index].receiver);
        let has = |word: &str| records.iter().any(|record| record.contains(word));
        let (script, is_bulk) = (&mut self.script, self.scheme == "elasticsearch");
        script.requests += 1;
        let is_synthetic = String::from_utf8_lossy(request).contains("logdrive_probe");
        script.synthetic_probes += usize::from(is_synthetic);
        let is_exempt = script.exempt_request == Some(script.requests)
            || script.exempt_period.is_some_and(|it| script.requests.is_multiple_of(it));
        let status = match script.status {
            Some(status) if server == 0 && !is_exempt => status,
            _ if is_synthetic && script.synthetic_status.is_some() => {
                script.synthetic_status.unwrap()
            }
            _ if self.rng.below(100) < script.failing_percent => {
                ["429 x", "500 x", "502 x", "503 x", RESET][self.rng.below(5) as usize]
            }
            _ if script.records_max.is_some_and(|limit| records.len() > limit) => "413 x",
            _ if script.blocked_status.is_some() && has(BLOCKED) => script.blocked_status.unwrap(),
            _ if script.is_blocked && has(BLOCKED) && !is_bulk => "404 x",
            _ if has(RESET) => RESET,
            _ if has(CRASH) => "500 x",
            _ if has(POISON) && !is_bulk => "400 x",
            _ => "200 x",
        };
        let mut body = String::new();
        match status {
            RESET => return self.connections[index].reset(self.now),
            "200 x" => {
                if is_bulk {
                    body = self.index(&mut records);
                }
                self.receivers[server].lines.extend(records);
            }
            "400 x" if self.scheme == "otlp" => script.unretriable.extend(records),
            _ => {}
        }
        let response = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        self.respond(index, response.into_bytes());
    }

    /// Keeps the records that are indexed, and returns the bulk response.
    fn index(&mut self, records: &mut Vec<String>) -> String {
        let mut items = Vec::new();
        records.retain(|record| {
            let (status, kind) = if self.script.is_blocked && record.contains(BLOCKED) {
                (400, ["index_closed", "validation", "unheard_of"][self.rng.below(3) as usize])
            } else if self.rng.below(100) < self.script.failing_percent {
                (429, "rejected_execution")
            } else if record.contains("odd") {
                (400, "unheard_of")
            } else if record.contains(POISON) {
                (400, "mapper_parsing")
            } else {
                (201, "")
            };
            let error = format!(r#"{{"type":"{kind}_exception","reason":"bad {record}!"}}"#);
            items.push(format!(r#"{{"create":{{"status":{status},"error":{error}}}}}"#));
            status == 201
        });
        format!(r#"{{"errors":{},"items":[{}]}}"#, items.len() > records.len(), items.join(","))
    }
}
