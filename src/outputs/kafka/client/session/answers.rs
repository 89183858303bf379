//! Handling responses.

use std::time::Duration;

use crate::common::ids::Moment;
use crate::outputs::kafka::client::error::SessionError;
use crate::outputs::kafka::client::event::ClusterView;
use crate::outputs::kafka::client::event::Event;

use crate::outputs::kafka::client::event::Produced;
use crate::outputs::kafka::client::session::Kind;
use crate::outputs::kafka::client::session::Request;
use crate::outputs::kafka::client::session::Session;
use crate::outputs::kafka::client::session::THROTTLE_MAX;
use crate::outputs::kafka::client::versions;
use crate::outputs::kafka::client::versions::Versions;
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::ApiKey;
use crate::outputs::kafka::wire::Reader;
use crate::outputs::kafka::wire::WireError;
use crate::outputs::kafka::wire::api_versions;
use crate::outputs::kafka::wire::frame::FrameBuffer;
use crate::outputs::kafka::wire::header;
use crate::outputs::kafka::wire::init_producer_id;
use crate::outputs::kafka::wire::metadata;
use crate::outputs::kafka::wire::produce;
use crate::outputs::kafka::wire::sasl_authenticate;
use crate::outputs::kafka::wire::sasl_handshake;

impl Session {
    pub(super) fn handle_frames(
        &mut self,
        now: Moment,
        frames: &mut FrameBuffer,
    ) -> Result<(), SessionError> {
        while let Some(frame) = frames.next_frame()? {
            let mut reader = Reader::new(frame);
            let request = self.match_request(&mut reader)?;
            if let Err(error) = self.handle_answer(now, &request, &mut reader) {
                // The response is unusable, so the request stays unanswered and its batches in
                // doubt.
                self.unanswered.push_front(request);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Removes and returns the request for a response, which must be the oldest one and fully sent.
    fn match_request(&mut self, reader: &mut Reader<'_>) -> Result<Request, SessionError> {
        let received =
            header::decode_correlation_id(reader).map_err(|_| SessionError::NoCorrelationId)?;
        let outbox = &self.outbox;
        let due = self.unanswered.pop_front_if(|request| {
            request.correlation_id == received && outbox.iter().all(|(id, _)| *id != received)
        });
        due.ok_or_else(|| SessionError::UnexpectedResponse {
            received,
            expected: self.unanswered.front().map(|request| request.correlation_id),
        })
    }

    fn handle_answer(
        &mut self,
        now: Moment,
        request: &Request,
        reader: &mut Reader<'_>,
    ) -> Result<(), SessionError> {
        let (api, version) = (request.kind.api(), request.version);
        let malformed = malformed(api);
        header::skip_response_tags(reader, api, version).map_err(malformed)?;
        match &request.kind {
            Kind::ApiVersions => {
                let response =
                    api_versions::Response::decode(version, reader).map_err(malformed)?;
                self.mute(now, api, version, response.throttle_ms);
                self.negotiate(now, version, &response)
            }
            Kind::Heartbeat => {
                let response = metadata::Response::decode(version, reader).map_err(malformed)?;
                self.mute(now, api, version, response.throttle_ms);
                self.events.push_back(Event::HeartbeatAnswered);
                Ok(())
            }
            Kind::Metadata => {
                let response = metadata::Response::decode(version, reader).map_err(malformed)?;
                self.mute(now, api, version, response.throttle_ms);
                if response.error != ErrorCode::None {
                    return Err(SessionError::MetadataRefused(response.error));
                }
                self.events.push_back(Event::Metadata(ClusterView::from_wire(&response)?));
                Ok(())
            }
            Kind::Produce(batches) => {
                let response = produce::Response::decode(version, reader).map_err(malformed)?;
                let mut throttle = self.mute(now, api, version, response.throttle_ms);
                for (token, outcome) in batches.answers(&response)? {
                    // The throttle time is reported once per response.
                    let throttle = std::mem::take(&mut throttle);
                    self.events.push_back(Event::Produced(Produced { token, outcome, throttle }));
                }
                Ok(())
            }
            Kind::ProducerId => {
                let response =
                    init_producer_id::Response::decode(version, reader).map_err(malformed)?;
                self.mute(now, api, version, response.throttle_ms);
                self.events.push_back(producer_id_event(&response)?);
                Ok(())
            }
            Kind::SaslHandshake => {
                let response = sasl_handshake::Response::decode(reader).map_err(malformed)?;
                self.handle_sasl_handshake(now, &response)
            }
            Kind::SaslAuthenticate => {
                let response =
                    sasl_authenticate::Response::decode(version, reader).map_err(malformed)?;
                self.handle_sasl_step(now, &response)
            }
        }
    }

    fn negotiate(
        &mut self,
        now: Moment,
        version: i16,
        response: &api_versions::Response,
    ) -> Result<(), SessionError> {
        match response.error {
            ErrorCode::None => {
                let versions = Versions::negotiate(&response.apis)?;
                self.authenticate(now, versions, &response.apis)?;
            }
            ErrorCode::UnsupportedVersion if version > 0 => {
                self.request_versions(now, 0)
                    .expect("the same request was expressible in a longer version");
            }
            refused => return Err(SessionError::Refused(refused)),
        }
        Ok(())
    }

    /// Pauses sending for the broker's throttle time, and extends all deadlines accordingly.
    /// Returns the time that the broker asked for.
    fn mute(&mut self, now: Moment, api: ApiKey, version: i16, throttle_ms: i32) -> Duration {
        let throttle = Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0));
        if throttle.is_zero() || !versions::client_throttles(api, version) {
            return throttle;
        }
        let until = now.after(throttle.min(THROTTLE_MAX));
        let until = self.muted_until.map_or(until, |earlier| earlier.max(until));
        self.muted_until = Some(until);
        let deadline = until.after(self.options.request_timeout);
        for request in self.unanswered.iter_mut().chain(&mut self.unwritten) {
            request.deadline = request.deadline.max(deadline);
        }
        throttle
    }

    pub(super) fn unmute(&mut self, now: Moment) {
        self.muted_until = self.muted_until.filter(|until| *until > now);
    }
}

fn producer_id_event(response: &init_producer_id::Response) -> Result<Event, SessionError> {
    let &init_producer_id::Response { error, producer_id, producer_epoch, .. } = response;
    if error != ErrorCode::None {
        return Ok(Event::ProducerIdFailed(error));
    }
    if producer_id < 0 || producer_epoch < 0 {
        let reason = "a negative producer id or epoch";
        return Err(SessionError::InvalidResponse { api: ApiKey::InitProducerId, reason });
    }
    Ok(Event::ProducerId { producer_id, producer_epoch })
}

fn malformed(api: ApiKey) -> impl Fn(WireError) -> SessionError + Copy {
    move |source| SessionError::Malformed { api, source }
}
