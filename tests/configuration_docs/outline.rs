//! The structure of `docs/configuration.md`. A new option must be listed in one of the sections.

pub const INTRODUCTION: &str = r#"# Configuration

<!-- Generated from src/config/table.rs by `make docs-generate`. -->

A URL names the output and sets its options, which have the same names in every language:

```text
kafka://broker:9092/app?name=shop&state.dir=/var/lib/shop/logs
```

Most applications need only these options. See docs/deployment.md for a checklist.
"#;

/// The options that most applications need: the name, what it sets, and the default in short.
pub const ESSENTIAL: [(&str, &str, &str); 10] = [
    ("name", "The application's name, under which its records are recovered", "`default`"),
    ("level", "The minimum severity", "`trace`"),
    ("format", "Text or JSON", "`text`"),
    ("attributes", "Fields for every record", "none"),
    ("redact", "Fields whose values are hidden", "none"),
    ("state.dir", "Where records wait for delivery", "usually `/var/tmp`"),
    ("spool.bytes_max", "How much may wait", "up to 64 MiB in memory, 1 GiB on disk"),
    ("spool.sync", "Whether waiting records survive a power failure", "`none`"),
    ("spool.full", "Which records are given up when the spool is full", "`drop_oldest`"),
    ("ring.full", "Whether a log call waits for room", "It waits in a burst"),
];

/// The defaults of options that, while they are unset, do not behave as with their value in the
/// table. Those values stay, because released programs read them.
pub const WHILE_UNSET: [(&str, &str); 4] = [
    ("flush_on_signal", "only SIGTERM and SIGHUP, and only if they have no handler"),
    ("linger", "`100ms` to `1s` for most batches to a server, otherwise `20ms`"),
    ("rebind.interval", "`1m` for a connection that has carried records, otherwise `5m`"),
    ("workers", "automatic"),
];

pub const SYNTAX: &str = r#"
## Setting options

An option can come from any of these sources. Later ones in the table override earlier ones.

| Source | Example |
|---|---|
| [OpenTelemetry variables](#opentelemetry-variables) | `OTEL_SERVICE_NAME=shop` |
| TOML file, up to 1 MiB | `spool.bytes_max = "4GiB"` |
| Environment | `LOGDRIVE_SPOOL_BYTES_MAX=4GiB` |
| URL | `kafka://broker/app?name=shop&spool.bytes_max=4GiB` |
| Setter or `--set` | `config.set("spool.bytes_max", "4GiB")` |

A file is read only on request: by `Config::load_file` in Rust, `logdrive_config_load_file` in C and
`load_file` in C++. Python, Java and the commands do not read such a file. A configuration object
ignores the environment until you call its `load_environment`.

Most values are validated when they are set. Layouts, patterns, time zones and conflicts between
options are checked when the client opens.
An unknown `LOGDRIVE_*` variable causes a warning. If it resembles a TLS, SASL or redaction option,
the client does not open. Variables that Kubernetes creates for a Service named `logdrive*` are
ignored.

An empty variable counts as unset, except that an empty `LOGDRIVE_DESTINATION_NAME` removes that
destination. A variable whose value is in quotes causes a warning, and is used without them.

### URL

`scheme://host:port,host:port/topic?name=value&name=value`

The schemes and default ports are `kafka` and `receivers` (9092), `elasticsearch` (9200), `otlp`
(4318), `syslog` (514, TLS 6514) and `http` (80, TLS 443). Append `+tls` for TLS. The local outputs
are `file:///PATH`, `stdout://` and `stderr://`.

A network URL needs a topic and 1 to 256 hosts, with IPv6 addresses in brackets. The HTTP outputs
also accept [endpoint URLs](#http-urls) without a topic. The path and parameters are
percent-decoded, and `+` is literal. Credentials are not allowed.

The URL can also come from `LOGDRIVE_URL`, or from `url` in a file. The other entries of that source
then override its parameters.

A URL that replaces another inherits its parameters, except those that its own output cannot use,
such as `rotate.bytes` for Kafka or `sasl.mechanism` for a file. An inherited `tls.*` option remains
an error for a server without TLS.

It never inherits `http.path` and `http.query`. It inherits credentials, `http.headers`, `standby`,
`discovery.file`, `tls.verify_name`, `tls.insecure_skip_verification` and `sasl.insecure_cleartext`
only if the two URLs
share a host and port. A warning names those that it does not inherit. Options that are set outside
a URL apply to any URL, and such a credential also keeps the replaced URL's user name and
`sasl.insecure_cleartext`.

### HTTP URLs

| URL | Request |
|---|---|
| `http://host/logs` | JSON lines to `/logs`, and other topics to their own paths |
| `http://host/a/b` | JSON lines of all topics to `/a/b` |
| `http://host/v1/logs`, `http://host/otlp/v1/logs` | OTLP to that path |
| `otlp://host/a/b` | OTLP to `/a/b/v1/logs` |
| `elasticsearch://host/a/shop` | The index `shop` through `/a/_bulk` |

With `+https` or `+http`, as in `otlp+https://`, the default port is 443 or 80. For JSON lines, a
path that is a single segment of letters, digits, `.`, `_` and `-` is the topic. With any other
path, `topic=` names the service or index. Elasticsearch's index name is lower-cased.

Query parameters that are not logdrive options go to the server. One that resembles an option causes
an error, unless you put it in `http.query`.

### Additional destinations

`destination.NAME=URL` adds a destination, and `destination.NAME.OPTION` sets one of its options;
docs/local-outputs.md has an example. The name has up to 32 of the characters `a-z`, `0-9` and `-`.
An empty URL removes the destination, and `memory://` as the main URL replaces them all.

| Option | In an additional destination |
|---|---|
| `level` | It takes one severity, which may be more verbose than the client's. It then overrides the client's rules for loggers, except `off`. Without it, the destination follows the client's level. |
| `redact`, `redact.detect` | It adds to the client's list. A record that is formatted or truncated in the call may be redacted for all destinations. |
| `format`, `attributes`, `time_zone`, `file.mode`, and options for batches and the spool | They are inherited unless set. So is an explicit `record.origin`, except by a local output with `format=text`. |
| The topic, `layout`, `rotate.*`, `spool.order`, `adoption.former_hosts`, and options for protocols, connections and credentials | They are never inherited. |
| `name`, `ring.*`, other `record.*`, `recorder`, `template`, `console`, `poll.wake`, `spool.sigbus_guard`, and options for exit, warnings and live control | The client's apply, and cannot be set for one destination. |

If one destination has a typed format, adapters capture types, locations and trace IDs for all, and
text formats show them as attributes. The same holds for trace IDs if one is a server. Flush and
close wait for all destinations, and add up their losses.

`ship` and `doctor` take these options as arguments, but not from the environment, except for
`doctor --send` without a URL.

### OpenTelemetry variables

| Variable | Effect |
|---|---|
| `OTEL_EXPORTER_OTLP_ENDPOINT` | It is the destination if there is no URL, or the URL is `otlp://`. If it is unusable, a client without a URL warns and writes to standard error, while `otlp://` and the commands fail. |
| `OTEL_LOGS_EXPORTER=none`, `OTEL_SDK_DISABLED=true` | A client without a URL warns, and writes to standard error instead of that endpoint. |
| `OTEL_EXPORTER_OTLP_PROTOCOL` | `grpc` makes the endpoint unusable. Requests are always `http/protobuf`. |
| `..._HEADERS` | It adds to `http.headers`. |
| `..._CERTIFICATE`, `..._CLIENT_CERTIFICATE`, `..._CLIENT_KEY` | They set `tls.ca_file`, `tls.certificate_file` and `tls.key_file`. |
| `..._TIMEOUT`, `..._COMPRESSION` | They set `acknowledgement.deadline` and `codec`. |
| `OTEL_SERVICE_NAME` | It sets `service.name`, unless an OTLP URL has a topic. Except in OTLP and `format=otel`, a `name` comes first. |
| `OTEL_RESOURCE_ATTRIBUTES` | It adds to `attributes` wherever `record.origin` is on, and always in OTLP and `format=otel`. |

`OTEL_EXPORTER_OTLP_LOGS_*` overrides the general variable. The exporter's variables apply only if
the destination's scheme, host, port and path equal the endpoint's, without `standby` or
`discovery`.

### Values

* Sizes are bytes, or use `KiB` to `TiB` (also `Ki` to `Ti`) or the decimal `KB` to `TB`.
* Durations use `us`, `ms`, `s`, `m`, `h`, `d` or `w`, as in `1h30m`. Only `0` needs no unit.
* A relative path is resolved when the client opens, and that of a `file://` URL when the URL is set.
* Units, choices and booleans are case-insensitive. Fractions such as `1.5MiB` are allowed.
* In TOML, quote `"codec.level"` and `"lanes.max"` if you also set `codec` or `lanes`.
"#;

/// The options for one task.
pub struct Section {
    pub title: &'static str,
    pub introduction: &'static str,
    pub common: &'static [&'static str],
    /// The options whose defaults suit almost every application.
    pub tuning: &'static [&'static str],
}

#[rustfmt::skip]
pub const SECTIONS: &[Section] = &[
    Section {
        title: "Choosing what to log",
        introduction: "See docs/control.md for changing these while the application runs.",
        common: &["name", "preset", "level", "topic", "site.rate_max", "recorder", "console"],
        tuning: &["control", "recorder.bytes"],
    },
    Section {
        title: "Contents of a record",
        introduction: "See docs/file-formats.md for the fields of each format.",
        common: &[
            "format", "attributes", "record.origin", "redact", "redact.detect", "record.thread",
            "template", "passthrough", "follow.fields", "timestamps",
        ],
        tuning: &["json.types", "aliases", "record.bytes_max", "record.truncate"],
    },
    Section {
        title: "Files and standard streams",
        introduction: "See docs/local-outputs.md for examples.",
        common: &[
            "layout", "time_zone", "rotate.interval", "rotate.at", "rotate.bytes", "rotate.pattern",
            "rotate.on_open", "rotate.name", "rotate.keep", "rotate.age", "rotate.total_bytes",
            "rotate.compress",
            "file.mode",
        ],
        tuning: &[],
    },
    Section {
        title: "Outages and bursts",
        introduction: "A log call writes to its thread's ring, which absorbs bursts. Records then \
            wait in the spool, which absorbs outages. See docs/guarantees.md for what happens when \
            either is full.",
        common: &[
            "state.dir", "spool.dir", "spool.bytes_max", "spool.sync", "spool.full", "ring.full",
            "ring.full_deadline", "spool.order",
        ],
        tuning: &[
            "ring.bytes_max", "ring.dir", "ring.reserve", "ring.threads_max", "spool.backlog_share",
            "spool.segment_bytes", "spool.store", "spool.memory_bytes_max", "spool.sigbus_guard",
            "dead_letters.bytes_max",
        ],
    },
    Section {
        title: "Exit, crashes and recovery",
        introduction: "See docs/sdk.md for what a close and an exit wait for.",
        common: &[
            "close.deadline", "flush_on", "direct_writes", "flush_on_signal", "warnings",
            "adoption.former_hosts",
        ],
        tuning: &[
            "report_invalid_calls", "adoption.insecure_cleartext", "adoption.interval",
            "adoption.slots_max",
        ],
    },
    Section {
        title: "Kafka",
        introduction: "These options also apply to `receivers://`. See docs/kafka.md for examples.",
        common: &["client_id", "topic.auto_create", "watermarks.topic"],
        tuning: &[
            "acks", "idempotence", "request.timeout", "metadata.age_max", "batch.window_bytes_max",
        ],
    },
    Section {
        title: "HTTP, OTLP and Elasticsearch",
        introduction: "See docs/stores.md for the URLs of common log stores.",
        common: &[
            "http.headers", "http.path", "http.query", "http.id_field", "elasticsearch.index",
            "elasticsearch.ids",
        ],
        tuning: &["http.request_bytes_max"],
    },
    Section {
        title: "Syslog",
        introduction: "See docs/stores.md for the settings that each server needs.",
        common: &["syslog.format", "syslog.framing", "syslog.facility"],
        tuning: &["syslog.message_bytes_max"],
    },
    Section {
        title: "TLS",
        introduction: "Append `+tls` to the scheme to enable TLS. See docs/security.md for examples.",
        common: &[
            "tls.ca_file", "tls.certificate_file", "tls.key_file", "tls.server_name",
            "tls.verify_name", "tls.insecure_skip_verification",
        ],
        tuning: &["credentials.reload_interval"],
    },
    Section {
        title: "Authentication",
        introduction: "No option holds a secret. Secrets come from a file, an environment variable \
            or a command.",
        common: &[
            "sasl.mechanism", "sasl.username", "sasl.password_file", "sasl.password_variable",
            "sasl.token_file", "sasl.token_command", "sasl.token_url", "sasl.assertion_file",
            "sasl.scope", "sasl.audience", "sasl.extensions", "sasl.insecure_cleartext",
            "sasl.kerberos.keytab", "sasl.kerberos.ticket_cache", "sasl.kerberos.principal",
            "sasl.kerberos.service_name",
        ],
        tuning: &[],
    },
    Section {
        title: "AWS",
        introduction: "See [AWS](security.md#aws) for the sources of keys.",
        common: &["aws.credentials", "aws.region", "aws.service"],
        tuning: &[],
    },
    Section {
        title: "Proxy",
        introduction: "The proxy must allow CONNECT to the destination's port.",
        common: &["proxy.url", "proxy.username", "proxy.password_file", "proxy.password_variable"],
        tuning: &[],
    },
    Section {
        title: "Discovery and failover",
        introduction: "See docs/receivers.md for examples.",
        common: &["standby", "discovery", "discovery.file", "discovery.path"],
        tuning: &["discovery.interval", "resolve.interval"],
    },
    Section {
        title: "Throughput and latency",
        introduction: "See docs/deployment.md for when to change these.",
        common: &["codec", "linger"],
        tuning: &[
            "codec.level", "workers", "batch.bytes", "batch.bytes_max", "batch.records_max",
            "poll.busy", "poll.idle", "poll.wake",
        ],
    },
    Section {
        title: "Connections and timeouts",
        introduction: "A *lane* is a connection, and a *rebind* is a planned reconnect. See \
            docs/receivers.md for load balancers and large fleets.",
        common: &["lanes", "rebind.interval"],
        tuning: &[
            "lanes.max", "lane.batches_in_flight_max", "lane.bytes_in_flight_max", "rebind.bytes",
            "rebind.records", "connect.timeout", "acknowledgement.deadline", "tcp.user_timeout",
            "heartbeat.interval", "backoff.min", "backoff.max", "connects.concurrent_max",
        ],
    },
];
