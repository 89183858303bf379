//! `http.id_field`, against a store that handles a request as Solr does.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use logdrive::{Client, Config, Severity};
use serde_json::Value;

use crate::support::endpoint::Endpoint;
use crate::support::test_env::TestEnv;
use crate::support::{reserved_address, wait};

/// Stores documents by their `id`, up to the first invalid one.
fn start_store(stored: Arc<Mutex<BTreeMap<String, Value>>>) -> Endpoint {
    Endpoint::start(move |request| {
        for line in request.lines().filter(|line| line.starts_with('{')) {
            let document: Value = serde_json::from_str(line).unwrap();
            if document["message"] == "invalid" {
                return (400, String::new());
            }
            stored.lock().unwrap().insert(document["id"].as_str().unwrap().to_owned(), document);
        }
        (200, String::new())
    })
}

#[test]
fn equal_records_beside_a_rejected_one_are_one_document_each() {
    let env = TestEnv::new();
    let stored = Arc::new(Mutex::new(BTreeMap::new()));
    let store = start_store(stored.clone());
    let options = "http.id_field=id&codec=none&passthrough=true&linger=1s";
    let client = Client::open(&env.url_with_scheme("http", &[store.address], options)).unwrap();

    // More than 64, because the last digit of an ID then carries.
    for number in 0..100 {
        client.log_with(Severity::Info, "paid", &[("id", b"7".as_slice())]).unwrap();
        client.log(Severity::Info, r#"{"message":"sent","id":"7"}"#).unwrap();
        if number == 90 {
            client.log(Severity::Info, "invalid").unwrap();
        }
    }

    // A record is blamed only while the server accepts later ones.
    wait::until("the invalid record is dropped", || {
        client.log(Severity::Info, "later").unwrap();
        client.stats().dropped_total() > 0
    });
    assert_eq!(client.close(wait::TIMEOUT).unwrap().dropped_total(), 1);

    let stored = stored.lock().unwrap();
    for message in ["paid", "sent"] {
        let found = stored.values().filter(|it| it["message"] == message && it["_id"] == "7");
        assert_eq!(found.count(), 100, "{message}");
    }
}

#[test]
fn other_outputs_refuse_the_option() {
    let env = TestEnv::new();
    for scheme in ["elasticsearch", "otlp", "receivers"] {
        let url = env.url_with_scheme(scheme, &[reserved_address()], "http.id_field=id");
        let error = Config::from_url(&url).unwrap().check().err().unwrap().to_string();
        assert!(error.contains("requires the http output"), "{error}");
    }
}
