//! An authenticated connection to one broker, with one request at a time.

use std::ops::RangeInclusive;
use std::time::Duration;

use logdrive::internals::cli::connection::session::Event;
use logdrive::internals::cli::kafka::api_versions::ApiRange;
use logdrive::internals::cli::kafka::{
    ApiKey, FrameBuffer, Reader, RequestHeader, Writer, api_versions, header,
};

use crate::connection::{Connection, Probe, Result};

/// The size limit of a response. By default, a broker accepts no batch above 100 MiB.
const RESPONSE_BYTES_MAX: u32 = 128 << 20;
/// A server that requires SASL closes the connection at the first request that needs a login.
const CLOSED: &str = "the server closed the connection; check whether it requires credentials";

pub(super) struct Broker {
    connection: Connection,
    /// How long the broker may be silent during a request.
    timeout: Duration,
    client_id: String,
    correlation_id: i32,
    apis: Vec<ApiRange>,
}

pub(super) struct Request<'a> {
    pub api: ApiKey,
    pub versions: RangeInclusive<i16>,
    /// Writes the body in the given version.
    pub encode: &'a dyn Fn(i16, &mut Writer<'_>),
}

pub(super) struct Response {
    pub version: i16,
    pub body: Vec<u8>,
}

impl Broker {
    pub(super) fn connect(probe: &Probe<'_>) -> Result<Self> {
        let mut connection = probe.connect().map_err(|error| probe.mismatch(error))?;
        // The handshake is the same as a producer's.
        let mut session = probe.settings.connect()(probe.connection_info(&connection)?)?;
        while !matches!(probe.next_event(&mut connection, &mut *session)?, Event::Ready) {}

        let mut broker = Self {
            connection,
            timeout: probe.settings.session.request_timeout,
            client_id: probe.settings.session.client_id.clone(),
            correlation_id: 0,
            apis: Vec::new(),
        };
        // A broker that requires SASL closes the connection here at the earliest.
        let body = broker.exchange(ApiKey::ApiVersions, 0, &|_, _| {});
        let body = body.map_err(|error| probe.mismatch(error))?;
        broker.apis = api_versions::Response::decode(0, &mut Reader::new(&body))?.apis;
        Ok(broker)
    }

    pub(super) fn offers(&self, api: ApiKey) -> bool {
        self.apis.iter().any(|range| range.api_key == api.number())
    }

    /// Sends `request` in the highest common version. After an error, the connection is unusable.
    pub(super) fn call(&mut self, request: &Request<'_>) -> Result<Response> {
        let Request { api, versions, encode } = request;
        let offered = self.apis.iter().find(|range| range.api_key == api.number());
        let version = offered.and_then(|offered| {
            versions.clone().rfind(|it| (offered.version_min..=offered.version_max).contains(it))
        });
        let version = version.ok_or_else(|| format!("no supported version of {api:?}"))?;
        Ok(Response { version, body: self.exchange(*api, version, encode)? })
    }

    fn exchange(
        &mut self,
        api: ApiKey,
        version: i16,
        encode: &dyn Fn(i16, &mut Writer<'_>),
    ) -> Result<Vec<u8>> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let head = RequestHeader {
            api_key: api.number(),
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(&self.client_id),
        };
        let mut request = Vec::new();
        let mut writer = Writer::frame(&mut request);
        head.encode(&mut writer);
        encode(version, &mut writer);
        writer.finish(0)?;

        self.connection.set_timeout(self.timeout);
        self.connection.write(&request)?;

        let mut frames = FrameBuffer::new(RESPONSE_BYTES_MAX);
        loop {
            self.connection.set_timeout(self.timeout);
            let bytes = self.connection.read()?;
            if bytes.is_empty() {
                return Err(CLOSED.into());
            }
            frames.push(&bytes);
            let Some(frame) = frames.next_frame()? else { continue };

            let mut reader = Reader::new(frame);
            if header::decode_correlation_id(&mut reader)? != self.correlation_id {
                return Err("the response belongs to another request".into());
            }
            header::skip_response_tags(&mut reader, api, version)?;
            return Ok(reader.take(reader.remaining())?.to_vec());
        }
    }
}
