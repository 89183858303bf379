//! logdrive's own macros, as another crate sees them.

use logdrive::{Client, Severity, ToValue, ValueWriter, info};
use serde_json::{Value, json};

use crate::contents::logged_with;

/// Returns each record as `message|name=value|...`.
fn captured(options: &str, log: impl FnOnce(&Client)) -> Vec<String> {
    let client = Client::open(&format!("memory://?{options}")).unwrap();
    log(&client);
    let join = |line: String, (name, value): &(String, String)| format!("{line}|{name}={value}");
    client.take_records().into_iter().map(|it| it.attributes.iter().fold(it.text, join)).collect()
}

#[no_implicit_prelude]
#[forbid(unused_imports, unsafe_code)]
#[allow(dead_code, non_upper_case_globals, unused_macros, reason = "they shadow common names")]
mod without_prelude {
    type Result = ();
    struct Ok;
    struct None;
    const severity: u8 = 1;
    const SITE: u8 = 2;
    macro_rules! line {
        () => {};
    }

    pub fn log(log: &::logdrive::Client) {
        ::logdrive::info!(log, a = [0], "{severity} {SITE}");
        ::logdrive::info!(log, a = ?0, "{severity:?} {SITE}");
    }
}

#[test]
fn macros_do_not_depend_on_names_in_scope() {
    assert_eq!(captured("", without_prelude::log), ["1 2|a=[0]", "1 2|a=0"]);
}

#[test]
fn macros_accept_what_println_accepts() {
    let lines = captured("", |log| {
        let (ratio, total, mut last) = (0.1, 0, None);
        info!(log, "{ratio} {total}");
        let _: (f32, u128) = (ratio, total);
        for letter in ['a', 'b'] {
            if let Some(previous) = last {
                info!(log, "{}", previous);
            }
            last = Some(letter);
        }
        info!(log);
        info!(log, "{type} {}", "unsized"[2..], type = Ok::<u8, u8>(1).is_ok());
        info!(log, "{match:w$.*} {:}>3}", 1, 7, match = 0.25, w = 4);
        info!(log, "{:p}", std::ptr::null::<u8>());
        info!(log, std::concat!("{}", "{a}"), &&&&1, a = &mut 2);
        let _: &dyn Send = &async {
            info!(log, a = %1, b = async { 1 }.await, "{} {:?}", 'x', async { 2 }.await);
            std::future::ready(()).await;
        };
    });
    assert_eq!(lines, ["0.1 0", "a", "", "true sized", " 0.2 }}7", "0x0", "12"]);
}

#[test]
fn attributes_have_the_syntax_of_tracing_and_log() {
    let lines = captured("", |log| {
        let (user, span) = ("ada", 1..2);
        info!(log, user, http.status = 200, "user agent" = %'x', type = ?user, "took {}", 2.5);
        info!(log, ?user, %span.start, span.end, r#in = -1, "{user:>4}");
        info!(log, user:?, a:% = 1, b:? = span, c = [0; 2]; "{{}}");
        info!(log, a = Ok::<u8, u8>(1).is_ok());
    });
    let expected = [
        r#"took 2.5|user=ada|http.status=200|user agent=x|type="ada""#,
        r#" ada|user="ada"|span.start=1|span.end=2|in=-1"#,
        r#"{}|user="ada"|a=1|b=1..2|c=[0,0]"#,
        "|a=true",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn named_numeric_arguments_keep_their_types() {
    fn generic(log: &Client, id: impl std::fmt::Display) {
        info!(log, "order {id}");
    }
    let lines = logged_with("format=otel", |log| {
        let (id, tags) = (7, ["a"]);
        info!(log, "order {id} has {tags:?}");
        info!(log, "order {id:#x}");
        log.log_values(Severity::Info, "order", &[("id", &id)]).unwrap();
        generic(log, 7_u128);
        generic(log, 0.1_f32);
        generic(log, "7");
        generic(log, true);
        generic(log, u128::MAX);
    });
    let document = |line: &String| line.parse::<Value>().unwrap()["value"].as_str()?.parse().ok();
    let documents: Vec<Value> = lines.iter().filter_map(document).collect();
    let ids = Value::from_iter(documents.iter().map(|it| it["id"].clone()));
    assert_eq!(ids, json!([7, 7, 7, 7, 0.1, "7", true, u128::MAX.to_string()]));
    assert_eq!(
        (documents[0].get("tags"), &documents[0]["code.file.path"]),
        (None, &json!(file!()))
    );
}

#[test]
fn facades_keep_nulls_bytes_and_wide_numbers() {
    use logdrive::facade;
    use tracing_subscriber::layer::SubscriberExt;

    let log = |client: &Client| {
        let subscriber = tracing_subscriber::registry().with(facade::tracing::layer(client));
        let event = || tracing::info!(a = &[1_u8][..], b = 2_u128, c = 3.0);
        tracing::subscriber::with_default(subscriber, event);
        let root = slog::Logger::root(facade::slog::Drain::new(client), slog::o!());
        slog::info!(root, ""; "c" => 0.1_f32, "b" => 2_i128, "a" => None::<u8>);
        let values = [("a", log::kv::Value::null()), ("b", 2_u128.into()), ("c", 3.0.into())];
        let record = log::Record::builder().key_values(&values).build();
        log::Log::log(&facade::log::Bridge::new(client), &record);
    };
    for (format, expected) in [
        ("format=otel", json!([["AQ==", 2, 3.0], [null, 2, 0.1], [null, 2, 3.0]])),
        (
            "format=json&json.types=false",
            json!([["[01]", "2", "3.0"], ["", "2", "0.1"], ["None", "2", "3"]]),
        ),
    ] {
        let found = logged_with(format, log).into_iter().map(|line| {
            let it: Value =
                line.parse::<Value>().unwrap()["value"].as_str().unwrap().parse().unwrap();
            json!([it["a"], it["b"], it["c"]])
        });
        assert_eq!(Value::from_iter(found), expected);
    }
}

#[test]
fn endless_value_is_truncated_and_secrets_are_redacted() {
    struct Endless;
    impl ToValue for Endless {
        fn write_value(&self, writer: ValueWriter<'_>) {
            writer.array(std::iter::repeat(self));
        }
    }
    let lines = captured("redact=pin", |log| {
        info!(log, a = Endless, b = json!({"pin": 1}), "{pin:04}", pin = 7);
    });
    assert!(lines[0].starts_with("[REDACTED]|a=[[[") && lines[0].contains("[truncated]"));
    assert!(lines[0].ends_with(r#"|b={"pin":"[REDACTED]"}"#));
}
