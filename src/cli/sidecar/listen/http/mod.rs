//! HTTP/1.1 and HTTP/2 on one port: text, JSON, OTLP/HTTP and OTLP/gRPC.

mod body;
mod decode;
mod request;
mod response;

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::listener::{Listener, Stream, TLS_RECORD};
use crate::sidecar::admission::Refusal;

/// How long an HTTP/1.1 connection may be idle or take for its headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Bounds the headers of a request and the read buffer of a connection.
const BUFFER_BYTES: u32 = 32 << 10;
const HTTP2_PREFACE: [u8; 3] = *b"PRI";
const HTTP2_STREAMS_MAX: u32 = 4;
const HTTP2_WINDOW_BYTES: u32 = 64 << 10;
/// How long the rest of a refused upload is discarded. Closing at once would send a reset, and the
/// client might never read the response.
const LINGER: Duration = Duration::from_secs(2);

/// Serves the requests of one connection.
pub(super) async fn serve(stream: &mut dyn Stream, peer: IpAddr, listener: &Arc<Listener>) {
    let mut start = [0; HTTP2_PREFACE.len()];
    let Some(Ok(Ok(_))) =
        listener.until_drained(timeout(HEADER_TIMEOUT, stream.read_exact(&mut start))).await
    else {
        return;
    };
    if start.starts_with(&TLS_RECORD) {
        let cause = "the client uses TLS; set `tls_certificate`, or give it an http:// endpoint";
        listener.source.refuse(Refusal::Malformed, peer, cause);
        return;
    }

    let (reader, writer) = tokio::io::split(&mut *stream);
    let io = TokioIo::new(tokio::io::join(start.as_slice().chain(reader), writer));
    let context = listener.clone();
    let service = service_fn(move |request| {
        let listener = context.clone();
        async move { Ok::<_, Infallible>(request::handle(request, peer, &listener).await) }
    });

    let result = if start == HTTP2_PREFACE {
        let connection = http2::Builder::new(TokioExecutor::new())
            .max_concurrent_streams(HTTP2_STREAMS_MAX)
            .initial_stream_window_size(HTTP2_WINDOW_BYTES)
            .initial_connection_window_size(HTTP2_STREAMS_MAX * HTTP2_WINDOW_BYTES)
            .max_header_list_size(BUFFER_BYTES)
            .serve_connection(io, service);
        drive(connection, http2::Connection::graceful_shutdown, listener).await
    } else {
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .half_close(true)
            .max_buf_size(BUFFER_BYTES as usize)
            .serve_connection(io, service);
        drive(connection, http1::Connection::graceful_shutdown, listener).await
    };
    if let Some(error) = result.err().filter(hyper::Error::is_parse) {
        listener.source.refuse(Refusal::Malformed, peer, error);
    }

    let discard = async {
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut tokio::io::sink()).await
    };
    listener.until_drained(timeout(LINGER, discard)).await;
}

/// Runs `connection` to its end. At shutdown it finishes the requests in progress.
async fn drive<C: Future>(
    connection: C,
    shut_down: impl FnOnce(Pin<&mut C>),
    listener: &Listener,
) -> C::Output {
    let mut connection = pin!(connection);
    if let Some(result) = listener.until_drained(connection.as_mut()).await {
        return result;
    }
    shut_down(connection.as_mut());
    connection.await
}
