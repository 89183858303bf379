//! Configuration keys that all source sections share.

use std::collections::BTreeMap;
use std::error::Error;

use logdrive::Client;
use logdrive::internals::cli::accounting::StreamId;
use logdrive::internals::cli::client::{AdapterApi, ClientExt};
use logdrive::internals::cli::record::alias::FullNames;
use logdrive::internals::cli::record::names;

use crate::parser::filter::Filter;

/// Static attributes for every record of a source, as configured.
pub(crate) type Attributes = BTreeMap<String, String>;
/// Static attributes as name and value bytes, ready for encoding.
pub(crate) type Pairs = Vec<(String, Vec<u8>)>;

/// Returns the stream for `topic`, or for the URL's topic if it is `None`. Without a `client`, only
/// validates the name.
///
/// # Errors
///
/// When the name is not a valid Kafka topic, or the client has too many streams.
pub(crate) fn stream(
    client: Option<&Client>,
    topic: Option<&str>,
) -> Result<StreamId, Box<dyn Error>> {
    if let Some(topic) = topic {
        Client::check_stream_name(topic)?;
    }
    Ok(match (client, topic) {
        (Some(client), Some(topic)) => AdapterApi::of(&client.stream(topic)?).stream_id(),
        (Some(client), None) => AdapterApi::of(client).stream_id(),
        (None, _) => StreamId::default(),
    })
}

/// Builds a source's filter. Fails if a setting is invalid.
pub(crate) fn filter(
    severity_min: Option<&str>,
    leave_out: &[String],
    drop: &[String],
    drop_where: &[String],
) -> Result<Filter, Box<dyn Error>> {
    let mut filter = Filter::dropping(drop, drop_where)?;
    filter.severity_min = severity_min.map_or(Ok(filter.severity_min), str::parse)?;
    filter.leave_out = leave_out.to_vec();
    Ok(filter)
}

/// Converts static attributes for encoding. Fails if a name has the reserved prefix.
pub(crate) fn attributes(
    client: Option<&Client>,
    given: &Attributes,
) -> Result<Pairs, Box<dyn Error>> {
    if let Some(name) = given.keys().find(|name| name.starts_with(names::RESERVED_PREFIX)) {
        let prefix = names::RESERVED_PREFIX;
        return Err(format!("attribute {name}: names with `{prefix}` are logdrive's").into());
    }

    let full_names = client.map_or(FullNames::Never, |it| AdapterApi::of(it).options().full_names);
    let mut pairs = Pairs::new();
    for (name, value) in given {
        let names = full_names.of(name, |full| given.contains_key(full));
        pairs.extend(names.map(|name| (name.to_owned(), value.clone().into_bytes())));
    }
    Ok(pairs)
}

/// Like [`attributes`], for a source whose messages' own attributes directly follow them.
pub(crate) fn leading_attributes(
    client: &Client,
    given: &Attributes,
) -> Result<Pairs, Box<dyn Error>> {
    let mut pairs = attributes(Some(client), given)?;
    if !pairs.is_empty() && AdapterApi::of(client).options().may_flatten {
        pairs.push((names::ADDED_END_NAME.to_owned(), Vec::new()));
    }
    Ok(pairs)
}
