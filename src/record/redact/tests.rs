//! Examples for each notation, and properties against a model.

use proptest::prelude::*;

use super::*;
use crate::primitives::ids::StreamId;
use crate::primitives::names::TEMPLATE_NAME;
use crate::record::context::{InContext, Section};
use crate::record::{Reader, Record, Severity};

fn names() -> Names {
    Names::new("Password, card.number")
}

fn redact(text: &str) -> String {
    String::from_utf8(fields::redact(&names().scanner, b"", text.as_bytes()).into_owned()).unwrap()
}

#[test]
fn a_name_matches_the_end_of_a_field_or_of_its_parent() {
    for name in [
        "password",
        "PASSWORD",
        "db.password",
        "password.old",
        "db_password",
        "userCardNumber",
        "password_",
    ] {
        assert!(names().contains(name.as_bytes()), "{name}");
    }
    for name in ["", "passwords", "password_age", "number", "card"] {
        assert!(!names().contains(name.as_bytes()), "{name}");
    }
}

#[test]
fn remembering_names_changes_no_answer() {
    const ENDINGS: [&str; 6] = ["id", "token", "page_token", "password", "pin", "pin.count"];
    const VALUES: [&[u8]; 2] = [b"4096", b"a1B2c3D4e5F6g7H8"];

    let fresh = Names::with_detectors("pin", Detectors::SECRETS, &OwnCredentials::default());
    let mut used = fresh.clone();
    let rng = &mut fastrand::Rng::with_seed(1);
    for _ in 0..20_000 {
        // There are more names than slots, so telling names meet harmless ones there.
        let name = format!("{}_{}", rng.u8(..), rng.choice(ENDINGS).unwrap());
        let mut fields = FieldsBuf::default();
        fields.push(&name, Value::String(rng.choice(VALUES).unwrap()));

        let expected = fresh.clone().may_change_fields(fields.fields());
        assert_eq!(used.may_change_fields(fields.fields()), expected, "{name}");
    }
}

proptest! {
    // Few letters make matches likely, and many names make them share the prefilter's buckets.
    #[test]
    fn the_scanner_agrees_with_a_search_for_each_name(
        list in prop::collection::vec("[abAé._]{1,6}|[a-h]{3,9}", 0..40),
        texts in prop::collection::vec(r"[abBé._]{0,12}|[a-hA-H.\\U]{0,40}", 50),
    ) {
        let names = Names::new(&list.join(","));
        let list = Vec::from_iter(list.iter().map(|name| name.to_ascii_lowercase()));

        for text in texts {
            let lower = text.to_ascii_lowercase();
            let dotted = format!(".{lower}.");
            let is_word = |name: &&String| !name.is_empty() && !name.ends_with(['.', '_']);
            if list.iter().filter(is_word).any(|name| dotted.contains(&format!(".{name}."))) {
                prop_assert!(names.contains(text.as_bytes()), "{}", text);
            }

            let escape = list.first().map(|_| "\\u");
            let mut words = list.iter().filter_map(|name| name.rsplit('.').next()).chain(escape);
            let has_word = words.any(|word| !word.is_empty() && lower.contains(word));
            prop_assert_eq!(names.scanner.has_word(text.as_bytes()), has_word, "{}", text);
        }
    }
}

#[test]
fn fields_are_found_in_common_notations() {
    for (text, expected) in [
        ("{'user': \"o'b\", 'password': 'a, b'}", "{'user': \"o'b\", 'password': '#'}"),
        ("{'password': b'a}b', 'n': 1}", "{'password': '#', 'n': 1}"),
        ("User[name=ada, password=a b, n=1]", "User[name=ada, password=#, n=1]"),
        ("User { password: Some(\"a)\") }", "User { password: # }"),
        ("GET /?password=a&n=1 --password=b c", "GET /?password=#&n=1 --password=# c"),
        (r#"it's 5" or "6 {"password":"a"}"#, r##"it's 5" or "6 {"password":"#"}"##),
        (r#"{"body":"{\"password\":12}"}"#, r##"{"body":"{\"password\":\"#\"}"}"##),
        (r#"{"body":"{\"password\":\"cut o"#, r##"{"body":"{\"password\":\"#\""##),
        (r#"{"p\u0061ssword" : [1, {}]}"#, r##"{"p\u0061ssword" : "#"}"##),
        (r#"{"card":[{"number":1}],"number":2}"#, r##"{"card":[{"number":"#"}],"number":2}"##),
        (
            "[(b'password', b'a'), ('n', 'password', 1)]",
            "[(b'password', '#'), ('n', 'password', 1)]",
        ),
        ("[Password:\"a b\", N:\"1\"]", "[Password:\"#\", N:\"1\"]"),
        ("user[password]=a,b&n=1", "user[password]=#&n=1"),
        (
            "\x1b[36mpassword\x1b[0m=\x1b[35ma\x1b[0m n=1",
            "\x1b[36mpassword\x1b[0m=\x1b[35m#\x1b[0m n=1",
        ),
        ("invalid password: too short", "invalid password: too short"),
    ] {
        assert_eq!(redact(text), expected.replace('#', REDACTED));
    }
}

#[test]
fn a_value_includes_the_word_after_an_authentication_scheme() {
    for (text, expected) in [
        ("password=Bearer abc next", "password=# next"),
        ("password = BASIC \t YTpi==&n=1", "password = #&n=1"),
        ("password=bearer \"a b\" next", "password=# next"),
        ("password=basic password=Bearer abc next", "password=# next"),
        ("password=\x1b[1mBearer\x1b[0m abc next", "password=\x1b[1m# next"),
        (r#"{"m":"password=Bearer abc next"}"#, r#"{"m":"password=# next"}"#),
        ("password=Bearer \nnext", "password=# \nnext"),
        ("password=Bearer ", "password=# "),
        ("Password: Bearer abc\r\nHost: a", "Password: #\r\nHost: a"),
        ("password: basically wrong", "password: basically wrong"),
        ("password=pallbearer next", "password=# next"),
    ] {
        assert_eq!(redact(text), expected.replace('#', REDACTED));
    }
}

#[test]
fn an_adapters_replacement_does_not_hide_the_rest_of_the_line() {
    for line in
        ["password=[REDACTED], n=1", "password=[REDACTED]|paid", "[password=[REDACTED] n=1]"]
    {
        assert_eq!(redact(line), line);
    }
    assert_eq!(redact("password=[RED paid"), "password=[REDACTED] paid");
    assert_eq!(redact("[password=[RED] paid"), "[password=[REDACTED]] paid");
    assert_eq!(redact("password=[REAL, a] paid"), "password=[REDACTED] paid");
}

#[test]
fn an_absent_field_does_not_hide_the_next_column() {
    for line in ["12:00|password=|ERROR|failed", "a=1, password=, b=2", "a;password=;b"] {
        assert_eq!(redact(line), line);
    }
    assert_eq!(redact("login password=|secret next"), "login password=[REDACTED] next");
}

#[test]
fn a_known_value_is_removed_whole() {
    for (secret, message, expected) in [
        ("open sesame", "password=open sesame next", "password=# next"),
        ("password", "password=other", "#=#"),
        ("1234", r#"{"1234":1234,"m":"a 1234"}"#, r#"{"1234":1234,"m":"a #"}"#),
        ("né\"e", r#"{"m":"a n\u00e9\"e \né\"e"}"#, r#"{"m":"a # \né\"e"}"#),
    ] {
        let mut given = FieldsBuf::default();
        given.push("password", Value::String(secret.as_bytes()));
        let (_, masked) = names().redacted(given.fields(), Fields::default(), message.as_bytes());
        assert_eq!(String::from_utf8(masked).unwrap(), expected.replace('#', REDACTED));
    }
}

fn without_values(values: &[impl AsRef<[u8]>], message: &str) -> String {
    let mut given = FieldsBuf::default();
    for value in values {
        given.push("password", Value::String(value.as_ref()));
    }
    let (_, masked) = names().redacted(given.fields(), Fields::default(), message.as_bytes());
    String::from_utf8(masked).unwrap().replace(REDACTED, "#")
}

#[test]
fn a_value_is_removed_only_as_a_whole_word_unless_it_is_generated() {
    assert_eq!(without_values(&["4096"], "4096 of 40960 for 7140965"), "# of 40960 for 7140965");
    assert_eq!(without_values(&["test"], "latest\\ntest \x1b[1mtest"), "latest\\n# \x1b[1m#");
    assert_eq!(without_values(&["a1B2c3D4e5F6"], "-xa1B2c3D4e5F6y"), "-x#y");
}

#[test]
fn the_members_of_a_listed_object_that_is_cut_are_masked() {
    let masked = redact("{\"password\": {\n  \"old\": \"a\",\n  \"new\": \"b");
    assert_eq!(
        masked.replace(REDACTED, "#"),
        "{\"password\": {\n  \"old\": \"#\",\n  \"new\": \"#"
    );
}

/// Returns the message that a reader gives for a direct call, and how many records it has changed.
fn read_direct_call(names: Names, body: &[u8]) -> (Vec<u8>, u64) {
    let (severity, stream) = (Severity::Info, StreamId(0));
    let encoded = Record { severity, stream, ticks: 0, key: None, attributes: &[], body }.encoded();

    let mut reader = Reader::new(Some(names));
    let message = reader.read(&encoded).unwrap().body.to_vec();
    (message, reader.take_redacted())
}

#[test]
fn the_default_leaves_a_binary_message() {
    let secrets = |list| Names::with_default(list, Detectors::NONE, &OwnCredentials::default());
    // The last is Protobuf that is valid UTF-8.
    for start in [&b"\0"[..], b"\xff", b"\x81\xa3", b"\x12\x16"] {
        let payload = [start, b" password=hunter2 pin=12"].concat();
        assert_eq!(read_direct_call(secrets(""), &payload), (payload.clone(), 0));

        let without_pin = [start, b" password=hunter2 pin=[REDACTED]"].concat();
        assert_eq!(read_direct_call(secrets("pin"), &payload), (without_pin, 1));

        let requested = detect::samples::names("", "secrets");
        assert_eq!(read_direct_call(requested, &payload).1, 1);
    }

    // It could also be a line of a private key.
    let base64 = b"a1B2".repeat(16);
    assert_eq!(read_direct_call(secrets(""), &base64), (base64, 0));

    for (start, end) in [(&b"\x1b[1m"[..], &b"\r\n"[..]), (b"f\xfcr", b""), (b"", b" \0")] {
        let [text, masked] = [&b" password=hunter2"[..], b" password=[REDACTED]"];
        let read = read_direct_call(secrets(""), &[start, text, end].concat());
        assert_eq!(read, ([start, masked, end].concat(), 1));
    }
}

#[test]
fn a_named_argument_is_judged_by_its_value() {
    let names = detect::samples::names("", "secrets");
    let format = b"{max_token}, {failed_password}; {token}!";
    let masked = names.mask_arguments(format, b"4096, 3; a1B2c3D4e5F6!").unwrap();
    assert_eq!(masked, b"4096, 3; [REDACTED]!");
}

#[test]
fn overlapping_values_are_removed_whole_in_any_order() {
    for (one, other, message, expected) in [
        ("5556", "4000-5556", "card 4000-5556, 5556", "card #, #"),
        ("abc-def", "def-ghi", "abc-def-ghi!", "#!"),
        ("open sesame", "sesame-42", "say open sesame-42", "say #"),
        ("a bcd", "password", "password=other a bcd", "#=# #"),
        ("ab-ab", "none", "ab-ab-ab", "#"),
        ("né\"e", "\"e-12", r#"{"m":"a n\u00e9\"e-12"}"#, r#"{"m":"a #"}"#),
    ] {
        assert_eq!(without_values(&[one, other], message), expected);
        assert_eq!(without_values(&[other, one], message), expected);
    }
}

#[test]
fn overlapping_credentials_are_removed_from_a_servers_text() {
    let masked = without_credentials("bad ab-cd-ef, 401", &[b"ab-cd", b"cd-ef", b"401"]);
    assert_eq!(masked, "bad [REDACTED], 401");
}

proptest! {
    #[test]
    fn exactly_the_union_of_all_occurrences_is_removed(
        // Without letters, no occurrence is inside a word.
        values in prop::collection::vec("[-é]{4,5}|[- ]{4,5}", 1..6),
        message in "([-é]{0,12}[- ]{0,12}){3}",
    ) {
        let is_covered = |at: usize| {
            let starts = (0..=at).flat_map(|start| values.iter().map(move |value| (start, value)));
            let mut reaching = starts.filter(|(start, value)| start + value.len() > at);
            reaching.any(|(start, value)| message.as_bytes()[start..].starts_with(value.as_bytes()))
        };
        let kept = message.char_indices().filter(|(at, _)| !is_covered(*at));
        let expected = String::from_iter(kept.map(|(_, character)| character));

        prop_assert_eq!(without_values(&values, &message).replace('#', ""), expected);
    }
}

#[test]
fn secrets_are_redacted_in_pairs_and_in_messages() {
    let json =
        r#"{"exception.message":"bad SECRET","password":"SECRET","h":[["password","SECRET"]]}"#;
    let mut given = FieldsBuf::default();
    assert!(given.push_json_members(json.as_bytes()));
    let (attributes, message) =
        names().redacted(given.fields(), Fields::default(), b"{job} SECRET");
    assert_eq!(format!("{:?}", attributes.fields()), json.replace("SECRET", REDACTED));
    assert_eq!(message, b"{job} [REDACTED]");
}

#[test]
fn shadowed_context_values_are_removed_from_messages_and_exceptions() {
    let [logger, scope] = [b"of-logger", &b"of-scope"[..]].map(|secret| {
        let mut fields = FieldsBuf::default();
        fields.push("password", Value::String(secret));
        fields
    });
    let context = Section([logger.fields().as_bytes(), scope.fields().as_bytes(), &[]]);
    let body = InContext { context, body: b"of-call, of-logger, of-scope".as_slice() };
    let attributes = &[("password", &b"of-call"[..]), ("exception.message", &b"bad of-scope"[..])];
    let (severity, stream) = (Severity::Info, StreamId(0));
    let encoded = Record { severity, stream, ticks: 0, key: None, attributes, body }.encoded();
    let mut reader = Reader::new(Some(Names::new("password")));
    let record = reader.read(&encoded).unwrap();
    assert_eq!(record.body, b"[REDACTED], [REDACTED], [REDACTED]");
    let expected = r#"{"password":"[REDACTED]","exception.message":"bad [REDACTED]"}"#;
    assert_eq!(format!("{:?}", record.fields()), expected);
}

#[test]
fn a_template_loses_a_value_and_keeps_a_placeholder() {
    for (template, message, expected) in [
        ("?password=hush took %d", "?password=hush took 3", "?password=[REDACTED] took %d"),
        ("?password=%s took %d", "?password=hush took 3", "?password=%s took %d"),
        ("password=Bearer hush {}", "password=Bearer hush 3", "password=# {}"),
        ("password={}", "password=hush", "password={}"),
        ("password={hush} {}", "password={hush} 3", "password=[REDACTED] {}"),
        ("password=%s&password=a", "password=b&password=a", "password=#&password=#"),
    ] {
        let expected = expected.replace('#', REDACTED);
        let attributes = &[(TEMPLATE_NAME, template.as_bytes())];
        let (severity, stream, body) = (Severity::Info, StreamId(0), message.as_bytes());
        let encoded = Record { severity, stream, ticks: 0, key: None, attributes, body }.encoded();
        let mut reader = Reader::default();
        let mut raw = reader.read(&encoded).unwrap();
        raw.format = Some(template.as_bytes());
        let mut redactor = Redactor::new(Names::new("password"));
        let record = redactor.apply(raw, Fields::default());
        assert_eq!(format!("{:?}", record.fields()), format!(r#"{{"template":"{expected}"}}"#));
        assert_eq!(record.format, Some(expected.as_bytes()));
    }
}

#[test]
fn a_template_loses_the_value_of_a_redacted_attribute() {
    let template = b"hush and mute took %d".as_slice();
    let attributes = &[(TEMPLATE_NAME, template), ("password", b"hush".as_slice())];
    let (severity, stream, body) = (Severity::Info, StreamId(0), b"hush and mute took 3");
    let encoded = Record { severity, stream, ticks: 0, key: None, attributes, body }.encoded();
    let mut context = FieldsBuf::unbounded();
    context.push(b"password", Value::String(b"mute"));
    let mut reader = Reader::default();
    let mut raw = reader.read(&encoded).unwrap();
    raw.format = Some(template);
    let mut redactor = Redactor::new(Names::new("password"));
    let record = redactor.apply(raw, context.fields());
    let expected = "[REDACTED] and [REDACTED] took %d";
    assert_eq!(
        format!("{:?}", record.fields()),
        format!(r#"{{"template":"{expected}","password":"[REDACTED]"}}"#)
    );
    assert_eq!(record.format, Some(expected.as_bytes()));
}

#[cfg(feature = "http")]
mod json {
    use serde_json::Value;

    use super::*;

    fn documents() -> impl Strategy<Value = Value> {
        let text = r#"[a"'\\{}\[\],:= \né]{0,8}"#;
        let leaf = prop_oneof![any::<i8>().prop_map(Value::from), text.prop_map(Value::from)];
        leaf.prop_recursive(4, 24, 4, move |inner| {
            let members =
                prop::collection::vec((prop_oneof!["password", text], inner.clone()), 0..4);
            prop_oneof![
                prop::collection::vec(inner, 0..4).prop_map(Value::from),
                members.prop_map(Value::from_iter),
            ]
        })
    }

    fn model(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(model),
            Value::Object(members) => {
                members.values_mut().for_each(model);
                if let Some(secret) = members.get_mut("password").filter(|it| **it != "") {
                    *secret = REDACTED.into();
                }
            }
            _ => {}
        }
    }

    proptest! {
        #[test]
        fn matches_a_model_that_parses_the_document(document in documents()) {
            let mut expected = document.clone();
            model(&mut expected);
            prop_assert_eq!(redact(&format!("{document:#}")), format!("{expected:#}"));
            let embedded = |value: &Value| Value::from(value.to_string()).to_string();
            prop_assert_eq!(redact(&embedded(&document)), embedded(&expected));
        }
    }
}

proptest! {
    #[test]
    fn malformed_text_is_changed_only_by_replacements(
        text in r#"(password|card|number|\x1b\[?m?|\\u00e9|["'\\{}\[\](),:= é]){0,30}"#,
    ) {
        let redacted = redact(&text);
        prop_assert!(redacted == text || redacted.contains(REDACTED));
    }

    #[test]
    fn no_part_of_a_named_argument_survives(a in "[a, ]{0,6}", password in "[S, ]{0,6}") {
        let text = format!("{{{a}, {password:?}, {a}}} {password}!");
        let format = b"{{{a}, {password:?}, {a}}} {password}!";
        let masked = names().mask_arguments(format, text.as_bytes()).unwrap();
        assert!(!masked.contains(&b'S') && masked.starts_with(b"{") && masked.ends_with(b"!"));
    }
}
