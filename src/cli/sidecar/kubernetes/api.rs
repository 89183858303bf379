//! The requests to the API server: list and watch the pods of one node.
//!
//! Each request reads the token and the CA bundle again, because the kubelet rotates them, and has
//! a connection of its own. It asks only for metadata, so a pod's environment is never transferred.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, io};

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, HOST, HeaderValue, RETRY_AFTER, USER_AGENT};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use logdrive::internals::cli::connection::private_file::Unreadable;
use logdrive::internals::cli::connection::tls::{Connector, Files, TlsError, Verification};
use logdrive::internals::cli::connection::{authority, private_file};
use rustls::pki_types::ServerName;
use serde::Deserialize;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::Kubernetes;
use super::metadata::ObjectMeta;

/// The time limit of the TCP handshake, and of the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit of a response's head, and of a list's body.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The size limit of a list or an event.
const DOCUMENT_BYTES_MAX: usize = 32 << 20;
/// Continues the field selector. The kubelet reports these phases once no container runs.
const UNFINISHED: &str = "%2Cstatus.phase%21%3DSucceeded%2Cstatus.phase%21%3DFailed";

#[derive(Debug, thiserror::Error)]
pub(super) enum ApiError {
    #[error("{0} is missing or invalid; outside a pod, set it for your API server")]
    Variable(&'static str),
    #[error("{0}; mount the service account's token, or set --kubernetes-credentials")]
    Unreadable(#[from] Unreadable),
    #[error("{} does not contain a token", .0.display())]
    Token(PathBuf),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error("the request timed out")]
    Timeout(#[from] Elapsed),
    #[error("status {code}{advice}", advice = advice(*.code))]
    Status { code: StatusCode, retry_after: Duration },
    #[error("invalid response: {0}")]
    Json(#[from] serde_json::Error),
    #[error("the response exceeds {DOCUMENT_BYTES_MAX} bytes")]
    TooLarge,
}

fn advice(status: StatusCode) -> &'static str {
    match status {
        StatusCode::UNAUTHORIZED => "; check the service account's token",
        StatusCode::FORBIDDEN => "; let the service account list and watch pods",
        _ => "",
    }
}

#[derive(Deserialize)]
pub(super) struct List {
    pub(super) metadata: ObjectMeta,
    /// An empty list may be `null`.
    pub(super) items: Option<Vec<Object>>,
}

#[derive(Deserialize)]
pub(super) struct Object {
    pub(super) metadata: ObjectMeta,
}

#[derive(Deserialize)]
#[serde(tag = "type", content = "object", rename_all = "UPPERCASE")]
pub(super) enum Event {
    Added(Object),
    Modified(Object),
    Deleted(Object),
    Bookmark(Object),
    Error { code: u16, details: Option<Details> },
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Details {
    pub(super) retry_after_seconds: u64,
}

#[derive(Clone)]
pub(super) struct ApiServer {
    name: ServerName<'static>,
    port: u16,
    credentials: PathBuf,
    path: String,
}

impl ApiServer {
    /// Takes the address from the variables that Kubernetes sets in every container.
    pub(super) fn new(config: &Kubernetes) -> Result<Self, ApiError> {
        let parse_host = |host: &str| host.trim_matches(['[', ']']).to_owned().try_into().ok();
        Ok(Self {
            name: variable("KUBERNETES_SERVICE_HOST", parse_host)?,
            port: variable("KUBERNETES_SERVICE_PORT", |port| port.parse().ok())?,
            credentials: config.credentials().to_owned(),
            path: format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{}", config.node()),
        })
    }

    pub(super) fn address(&self) -> String {
        authority(&self.name.to_str(), self.port)
    }

    pub(super) fn check_credentials(&self) -> Result<(), ApiError> {
        self.authorization()?;
        self.connector()?;
        Ok(())
    }

    /// Lists a state that is not older than the resource `version`, or the newest if that is empty.
    pub(super) async fn list(&self, version: &str) -> Result<List, ApiError> {
        self.get_list(&format!("&resourceVersion={version}")).await
    }

    /// Does so for the pods that have not finished.
    pub(super) async fn list_unfinished(&self, version: &str) -> Result<List, ApiError> {
        self.get_list(&format!("{UNFINISHED}&resourceVersion={version}")).await
    }

    async fn get_list(&self, query: &str) -> Result<List, ApiError> {
        let response = self.get(query, "PartialObjectMetadataList").await?;
        timeout(RESPONSE_TIMEOUT, response.into_list()).await?
    }

    /// Starts to watch for changes after the resource `version`.
    pub(super) async fn watch(&self, version: &str) -> Result<Response, ApiError> {
        let query = format!("&watch=true&allowWatchBookmarks=true&resourceVersion={version}");
        self.get(&query, "PartialObjectMetadata").await
    }

    /// `query` follows the field selector for the node.
    async fn get(&self, query: &str, kind: &str) -> Result<Response, ApiError> {
        let request = Request::get(format!("{}{query}", self.path))
            .header(HOST, self.address())
            .header(AUTHORIZATION, self.authorization()?)
            .header(ACCEPT, format!("application/json;as={kind};g=meta.k8s.io;v=v1"))
            .header(USER_AGENT, concat!("logdrive/", env!("CARGO_PKG_VERSION")))
            .body(String::new())?;

        let connector = self.connector()?;
        let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(self.address())).await??;
        let stream =
            timeout(CONNECT_TIMEOUT, connector.connect(self.name.clone(), socket)).await??;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let mut task = JoinSet::new();
        task.spawn(connection);

        let response = timeout(RESPONSE_TIMEOUT, sender.send_request(request)).await??;
        if response.status() != StatusCode::OK {
            let header = response.headers().get(RETRY_AFTER);
            let seconds = header.and_then(|value| value.to_str().ok()?.parse().ok());
            let retry_after = Duration::from_secs(seconds.unwrap_or(0));
            return Err(ApiError::Status { code: response.status(), retry_after });
        }
        Ok(Response { body: response.into_body(), buffer: Vec::new(), _connection: task })
    }

    fn authorization(&self) -> Result<HeaderValue, ApiError> {
        let path = self.credentials.join("token");
        let token = private_file::read(&path)?;
        HeaderValue::from_bytes(&[b"Bearer ", token.trim_ascii()].concat())
            .map_err(|_| ApiError::Token(path))
    }

    fn connector(&self) -> Result<TlsConnector, ApiError> {
        let files = Files { authorities: Some(self.credentials.join("ca.crt")), identity: None };
        let connector =
            Connector::new(&files.read()?, Verification::Full).map_err(|it| files.locate(it))?;
        Ok(connector.into_config().into())
    }
}

fn variable<T>(name: &'static str, parse: impl Fn(&str) -> Option<T>) -> Result<T, ApiError> {
    env::var(name).ok().and_then(|value| parse(&value)).ok_or(ApiError::Variable(name))
}

/// The body of a successful response. Dropping it closes the connection.
pub(super) struct Response {
    body: Incoming,
    buffer: Vec<u8>,
    _connection: JoinSet<hyper::Result<()>>,
}

impl Response {
    /// Returns the next event of a watch, which has one per line, or `None` at its end.
    pub(super) async fn next_event(&mut self) -> Result<Option<Event>, ApiError> {
        let mut searched = 0;
        loop {
            if let Some(at) = memchr::memchr(b'\n', &self.buffer[searched..]) {
                let line = self.buffer.drain(..=searched + at);
                return Ok(Some(serde_json::from_slice(line.as_slice())?));
            }
            searched = self.buffer.len();
            if !self.fill().await? {
                return Ok(None);
            }
        }
    }

    async fn into_list(mut self) -> Result<List, ApiError> {
        while self.fill().await? {}
        Ok(serde_json::from_slice(&self.buffer)?)
    }

    /// Reads more of the body. Returns false at its end.
    async fn fill(&mut self) -> Result<bool, ApiError> {
        let Some(frame) = self.body.frame().await else { return Ok(false) };
        let data = frame?.into_data().unwrap_or_default();
        if self.buffer.len() + data.len() > DOCUMENT_BYTES_MAX {
            return Err(ApiError::TooLarge);
        }
        self.buffer.extend_from_slice(&data);
        Ok(true)
    }
}
