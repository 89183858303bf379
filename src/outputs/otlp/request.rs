//! Encodes records as an `ExportLogsServiceRequest`. They keep their order, so each run of records
//! with the same resource and scope forms a group.
//!
//! ```text
//! request       1 ResourceLogs
//! ResourceLogs  1 resource (1 attribute)   2 ScopeLogs
//! ScopeLogs     1 scope (1 name)           2 LogRecord
//! LogRecord     1 time   2 severity number   3 severity text   5 body   6 attribute
//!               8 flags   9 trace id   10 span id   11 observed time
//! ```

use crate::outputs::documents::Id;
use crate::outputs::otlp::attributes::{Attributes, OF_RECORD, OF_RESOURCE};
use crate::outputs::otlp::plan::{Naming, Plans};
use crate::outputs::otlp::protobuf::{self, Number, Open};
use crate::outputs::otlp::relay;
use crate::primitives::names::SERVICE_NAME;
use crate::record::entry::{Entry, severity_number};
use crate::record::value::{Fields, Value};

/// The instrumentation scope name for a record without a logger name.
const DEFAULT_SCOPE: &[u8] = b"logdrive";
/// The usual size of a record without its message and attributes.
const RECORD_OVERHEAD: usize = 84;
/// Resource attributes of container log files that are also sent under their OpenTelemetry names.
/// Each entry has an attribute whose presence identifies such a resource, the attribute to copy,
/// and its OpenTelemetry name.
const CONVENTIONS: [[&str; 3]; 5] = [
    ["pod_uid", "namespace", "k8s.namespace.name"],
    ["pod_uid", "pod", "k8s.pod.name"],
    ["pod_uid", "pod_uid", "k8s.pod.uid"],
    ["pod_uid", "container", "k8s.container.name"],
    ["container_id", "container_id", "container.id"],
];

/// A resource with one of these attributes is sent with `k8s.pod.name`, so it needs no default
/// `service.instance.id`.
const POD_NAMES: [&str; 2] = ["pod_uid", "k8s.pod.name"];

/// The `ResourceLogs` or `ScopeLogs` message that consecutive records are being appended to.
#[derive(Default)]
struct Run {
    open: Option<Open>,
    /// The encoded fields of the open message that precede its first child.
    head: Vec<u8>,
    /// The value of `head` that the next record needs. If it differs, a new message is started.
    next: Vec<u8>,
}

impl Run {
    fn continues(&self) -> bool {
        self.open.is_some() && self.head == self.next
    }

    fn close(&mut self, out: &mut Vec<u8>) {
        if let Some(open) = self.open.take() {
            open.close(out);
        }
    }

    fn restart(&mut self, out: &mut Vec<u8>, field: Number) {
        self.close(out);
        std::mem::swap(&mut self.head, &mut self.next);
        // A long run usually fills the rest of the batch, and a short one is cheap to move.
        self.open = Some(Open::new(out, field, out.capacity() - out.len()));
        out.extend_from_slice(&self.head);
    }
}

/// A request under construction.
#[derive(Default)]
pub(super) struct Request<'a> {
    out: Vec<u8>,
    default_service: &'a str,
    naming: Naming,
    plans: Plans,
    record: Attributes,
    resource: Attributes,
    resource_logs: Run,
    scope_logs: Run,
    /// The previous record's severity name, and its encoded protobuf fields.
    severity: (Vec<u8>, Vec<u8>),
    /// The encoded `log.record.uid` attribute without its value, which is the same for every
    /// record.
    id_head: Vec<u8>,
}

impl<'a> Request<'a> {
    pub(super) fn new(default_service: &'a str, aliases: bool, capacity: usize) -> Self {
        let naming = if aliases { Naming::AllAliases } else { Naming::Unambiguous };
        let (out, mut id_head) = (Vec::with_capacity(capacity), Vec::new());
        let placeholder = Id::default();
        protobuf::put_pair(&mut id_head, 6, relay::ID_NAME.as_bytes(), Value::String(&placeholder));
        id_head.truncate(id_head.len() - placeholder.len());
        Self { out, default_service, naming, id_head, ..Self::default() }
    }

    pub(super) fn push(&mut self, entry: &Entry<'_>, id: Option<&Id>) {
        let mut checks_resource = self.resource_logs.open.is_none();
        let has_changed = !self.record.is_of(entry.fields, self.naming);
        if has_changed {
            checks_resource |= self.record.affects_resource();
            self.record.encode(&mut self.plans, entry.fields, self.naming, OF_RECORD);
            checks_resource |= self.record.affects_resource();
        }
        let naming = if self.record.is_relayed { Naming::Relayed } else { Naming::AllAliases };
        if !self.resource.is_of(entry.resource, naming) {
            self.resource.encode(&mut self.plans, entry.resource, naming, OF_RESOURCE);
            checks_resource = true;
        }
        if checks_resource {
            self.select_resource(entry.resource);
        }
        if checks_resource || has_changed {
            self.select_scope();
        }
        self.put_record(entry, id);
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.scope_logs.close(&mut self.out);
        self.resource_logs.close(&mut self.out);
        self.out
    }

    fn select_resource(&mut self, fields: Fields<'_>) {
        let Self { record, resource, resource_logs: run, .. } = self;
        let has_service = match record.is_relayed {
            true => fields.get(SERVICE_NAME).is_some(),
            false => !(record.origin[0].is_empty() && resource.origin[0].is_empty()),
        };
        run.next.clear();
        protobuf::put_message(&mut run.next, 1, |out| {
            if !has_service {
                let service = Value::String(self.default_service.as_bytes());
                protobuf::put_pair(out, 1, SERVICE_NAME.as_bytes(), service);
            }
            for (own, common) in record.origin.iter().zip(&resource.origin) {
                out.extend_from_slice(if own.is_empty() { common } else { own });
            }
            out.extend_from_slice(&resource.own);
            out.extend_from_slice(&record.resource.inner);
            if !record.is_relayed {
                let is_pod = POD_NAMES.iter().any(|name| fields.get(name).is_some());
                if !(is_pod || record.has_instance || resource.has_instance) {
                    out.extend_from_slice(&resource.default_instance);
                }
                put_conventions(out, fields);
            }
        });
        run.next.extend_from_slice(&record.resource.outer);
        if !run.continues() {
            self.scope_logs.close(&mut self.out);
            run.restart(&mut self.out, 1);
        }
    }

    fn select_scope(&mut self) {
        let Self { record, resource, scope_logs: run, .. } = self;
        run.next.clear();
        protobuf::put_message(&mut run.next, 1, |out| {
            match [&record.scope.inner, &resource.scope.inner].iter().find(|it| !it.is_empty()) {
                Some(scope) => out.extend_from_slice(scope),
                None if record.is_relayed => {}
                None => protobuf::put_bytes(out, 1, DEFAULT_SCOPE),
            }
        });
        run.next.extend_from_slice(&record.scope.outer);
        if !run.continues() {
            run.restart(&mut self.out, 2);
        }
    }

    fn put_record(&mut self, entry: &Entry<'_>, id: Option<&Id>) {
        let Self { out, record, resource, severity: (severity, severity_fields), .. } = self;
        let message = Open::new(out, 2, RECORD_OVERHEAD + entry.text.len() + record.own.len());
        if !record.is_relayed {
            protobuf::put_fixed64(out, 1, entry.nanos);
            protobuf::put_fixed64(out, 11, entry.nanos);
            let name = entry.severity.unwrap_or_default();
            if name != severity {
                name.clone_into(severity);
                severity_fields.clear();
                protobuf::put_varint(severity_fields, 2, severity_number(name).unwrap_or(0).into());
                protobuf::put_bytes(severity_fields, 3, &protobuf::utf8(name));
            }
            out.extend_from_slice(severity_fields);
        }
        if !record.replaces_body {
            protobuf::put_value(out, 5, Value::String(entry.text));
        }
        if let Some(trace_id) = record.trace_id.or(resource.trace_id) {
            protobuf::put_bytes(out, 9, &trace_id);
        }
        if let Some(span_id) = record.span_id.or(resource.span_id) {
            protobuf::put_bytes(out, 10, &span_id);
        }
        out.extend_from_slice(&record.own);
        if let Some(id) = id.filter(|_| !record.has_id) {
            out.extend_from_slice(&self.id_head);
            out.extend_from_slice(id);
        }
        message.close(out);
    }
}

fn put_conventions(out: &mut Vec<u8>, resource: Fields<'_>) {
    for [marker, name, conventional] in CONVENTIONS {
        if let Some(value) = resource.get(marker).and_then(|_| resource.get(name))
            && resource.get(conventional).is_none()
        {
            protobuf::put_pair(out, 1, conventional.as_bytes(), value);
        }
    }
}
