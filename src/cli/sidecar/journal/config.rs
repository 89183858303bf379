//! The `[journal]` section, and the `journalctl` arguments that follow from it.

use std::error::Error;

use logdrive::Client;
use serde::Deserialize;

use crate::sidecar::admission::{Policy, RecordLimits};
use crate::sidecar::files::config::StartPosition;
use crate::sidecar::settings;
use crate::sidecar::settings::Attributes;

/// Journal fields that every record keeps, with their attribute names.
const DEFAULT_FIELDS: [(&str, &str); 4] = [
    ("_SYSTEMD_UNIT", "unit"),
    ("_HOSTNAME", "host"),
    ("SYSLOG_IDENTIFIER", "app"),
    ("_PID", "procid"),
];

/// The `[journal]` section.
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Journal {
    /// Empty for the default destination.
    pub destination: String,
    topic: Option<String>,
    attributes: Attributes,
    severity_min: Option<String>,
    leave_out: Vec<String>,
    drop: Vec<String>,
    drop_where: Vec<String>,
    /// Read only these units. Default: all.
    units: Vec<String>,
    /// Further journal fields to keep as attributes, such as `CONTAINER_NAME`.
    fields: Vec<String>,
    /// Further options or matches for `journalctl`, such as `--directory=/host/var/log/journal`.
    arguments: Vec<String>,
    /// Where the first run starts: `beginning` or `end`. Default: `end`.
    start: Option<StartPosition>,
}

impl Journal {
    /// Validates the section and registers its topic.
    pub(crate) fn policy(
        &self,
        client: &Client,
        limits: RecordLimits,
    ) -> Result<Policy, Box<dyn Error>> {
        let is_legal = |byte: u8| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_');
        if let Some(name) =
            self.fields.iter().find(|name| name.is_empty() || !name.bytes().all(is_legal))
        {
            return Err(format!(
                "invalid journal field `{name}`: use an upper-case name such as CONTAINER_NAME"
            )
            .into());
        }

        Ok(Policy {
            stream: settings::stream(Some(client), self.topic.as_deref())?,
            attributes: settings::leading_attributes(client, &self.attributes)?,
            filter: settings::filter(
                self.severity_min.as_deref(),
                &self.leave_out,
                &self.drop,
                &self.drop_where,
            )?,
            limits,
        })
    }

    pub(super) fn starts_at_beginning(&self) -> bool {
        self.start == Some(StartPosition::Beginning)
    }

    pub(super) fn greps(&self) -> bool {
        self.arguments.iter().any(|one| one.starts_with("--grep") || one.starts_with("-g"))
    }

    /// The journal fields that become attributes, with their attribute names.
    pub(super) fn kept_fields(&self) -> impl Iterator<Item = (&str, &str)> {
        let extra = self.fields.iter().map(|name| (name.as_str(), name.as_str()));
        DEFAULT_FIELDS.into_iter().chain(extra)
    }

    pub(super) fn unit_filters(&self) -> impl Iterator<Item = String> {
        self.units.iter().map(|unit| format!("--unit={unit}"))
    }

    /// Arguments that list the entries of all units from `cursor` on, inclusive.
    pub(super) fn arguments(&self, cursor: &str) -> Vec<String> {
        let mut arguments = Vec::new();
        let mut given = self.arguments.iter();
        while let Some(argument) = given.next() {
            // journalctl rejects a start time together with a cursor.
            let is_start_time = argument.starts_with("--since") || argument.starts_with("-S");
            if cursor.is_empty() || !is_start_time {
                arguments.push(argument.clone());
            } else if argument == "--since" || argument == "-S" {
                given.next();
            }
        }

        // Without --merge, --follow shows only the current boot. It conflicts with these options.
        let boot_options = ["-b", "--boot", "--this-boot", "-k", "--dmesg"];
        if !arguments.iter().any(|one| boot_options.iter().any(|option| one.starts_with(option))) {
            arguments.push("--merge".to_owned());
        }
        if !cursor.is_empty() {
            // Not --after-cursor: that skips an entry even if the cursor's own entry is gone.
            arguments.push(format!("--cursor={cursor}"));
        }

        let fields: Vec<&str> = self.kept_fields().map(|(field, _)| field).collect();
        arguments.push(format!("--output-fields=MESSAGE,PRIORITY,{}", fields.join(",")));
        arguments.extend(["--output=export", "--all", "--quiet"].map(str::to_owned));
        arguments
    }
}
