//! The client's side of a SASL exchange.

use zeroize::Zeroizing;

#[cfg(all(feature = "http", feature = "tls"))]
use crate::outputs::aws::{msk, signer::Signer};
#[cfg(feature = "tls")]
use crate::outputs::sasl::scram::Hash;
#[cfg(feature = "tls")]
use crate::outputs::sasl::scram::Scram;
use crate::outputs::sasl::secret::joined;
use crate::outputs::sasl::{Gssapi, Login, NONCE_BYTES, PLAIN, SaslError, Secret, Step};

/// A SASL mechanism and its credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// PLAIN (RFC 4616) sends the password itself, so it is only safe with TLS.
    Plain { username: String, password: Secret },
    /// With SCRAM (RFC 5802 and 7677), both sides prove that they know the password without sending
    /// it.
    #[cfg(feature = "tls")]
    Scram { hash: Hash, username: String, password: Secret },
    /// With GSSAPI (RFC 4752), both sides prove their identity with a Kerberos ticket.
    Gssapi(Gssapi),
    /// OAUTHBEARER (RFC 7628) sends a token from an identity provider, so it is only safe with TLS.
    OauthBearer {
        token: Secret,
        /// Additional `name=value` pairs that are sent with the token (SASL OAUTHBEARER
        /// extensions).
        extensions: Vec<String>,
    },
    /// An AWS access key, which signs an OAUTHBEARER token or an HTTP request.
    #[cfg(all(feature = "http", feature = "tls"))]
    Aws(Signer),
}

impl Credentials {
    /// Returns Kafka's name for the mechanism.
    pub fn mechanism(&self) -> &'static str {
        match self {
            Credentials::Plain { .. } => PLAIN,
            Credentials::Gssapi(_) => "GSSAPI",
            #[cfg(feature = "tls")]
            Credentials::Scram { hash, .. } => hash.mechanism(),
            Credentials::OauthBearer { .. } => "OAUTHBEARER",
            #[cfg(all(feature = "http", feature = "tls"))]
            Credentials::Aws(_) => "OAUTHBEARER",
        }
    }
}

/// The state of one authentication. Its `Debug` output shows no contents.
pub(crate) struct Exchange {
    state: State,
    /// The first message, until it is polled.
    first: Option<Zeroizing<Vec<u8>>>,
}

enum State {
    /// The client has nothing more to send, so any successful response completes the exchange.
    AwaitingResult,
    /// An OAUTHBEARER token was sent. An empty response means success, and any other is the
    /// server's reason for refusing the token.
    Token,
    Gssapi(Box<dyn Login>),
    #[cfg(feature = "tls")]
    Scram(Box<Scram>),
}

impl std::fmt::Debug for Exchange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Exchange(..)")
    }
}

impl Exchange {
    /// Starts an exchange with the server `host`. `nonce` must be fresh random bytes.
    pub(crate) fn start(
        credentials: &Credentials,
        nonce: &[u8; NONCE_BYTES],
        host: &str,
    ) -> Result<Self, SaslError> {
        match credentials {
            Credentials::Gssapi(Gssapi(initiator)) => {
                Ok(Self { state: State::Gssapi(initiator.start(host)?), first: None })
            }
            Credentials::Plain { username, password } => {
                let message = joined(&[b"\0", username.as_bytes(), b"\0", password.expose()]);
                Ok(Self { state: State::AwaitingResult, first: Some(message) })
            }
            #[cfg(feature = "tls")]
            Credentials::Scram { hash, username, password } => {
                let (scram, message) = Scram::start(*hash, username, password.clone(), nonce);
                Ok(Self { state: State::Scram(Box::new(scram)), first: Some(message) })
            }
            #[cfg(all(feature = "http", feature = "tls"))]
            Credentials::Aws(signer) => {
                let token = msk::token(signer);
                Self::start(
                    &Credentials::OauthBearer { token, extensions: Vec::new() },
                    nonce,
                    host,
                )
            }
            Credentials::OauthBearer { token, extensions } => {
                let pairs: String = extensions.iter().flat_map(|pair| ["\x01", pair]).collect();
                let message = joined(&[
                    b"n,,\x01auth=Bearer ",
                    token.expose(),
                    pairs.as_bytes(),
                    b"\x01\x01",
                ]);
                #[cfg(not(feature = "tls"))]
                let _unused = nonce;
                Ok(Self { state: State::Token, first: Some(message) })
            }
        }
    }

    /// Returns the first message, or the one after [`Step::Wait`], once it is ready.
    pub(crate) fn poll(&mut self) -> Result<Option<Zeroizing<Vec<u8>>>, SaslError> {
        if let State::Gssapi(login) = &mut self.state {
            return login.poll();
        }
        Ok(self.first.take())
    }

    /// Processes a SASL message from the server, and returns what the client must do next.
    pub(crate) fn answer(&mut self, message: &[u8]) -> Result<Step, SaslError> {
        match &mut self.state {
            State::Gssapi(login) => Ok(login.answer(message)),
            State::AwaitingResult => Ok(Step::Done),
            State::Token if message.is_empty() => Ok(Step::Done),
            State::Token => {
                // RFC 7628, 3.2.3: the client acknowledges the error, and the server then fails the
                // exchange.
                self.state = State::AwaitingResult;
                Ok(Step::Send(joined(&[b"\x01"])))
            }
            #[cfg(feature = "tls")]
            State::Scram(scram) => scram.answer(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(text: &str) -> Secret {
        Secret::new(Zeroizing::new(text.as_bytes().to_vec()))
    }

    fn start(credentials: &Credentials) -> (Exchange, Zeroizing<Vec<u8>>) {
        let mut exchange = Exchange::start(credentials, &[0; NONCE_BYTES], "broker").unwrap();
        let first = exchange.poll().unwrap().unwrap();
        (exchange, first)
    }

    #[test]
    fn plain_is_one_message() {
        let credentials =
            Credentials::Plain { username: "alice".to_owned(), password: secret("wonder") };
        let (mut exchange, first) = start(&credentials);
        assert_eq!(&first[..], b"\0alice\0wonder");
        assert!(exchange.answer(b"") == Ok(Step::Done));
        assert!(!format!("{credentials:?} {exchange:?}").contains("wonder"));
    }

    #[test]
    fn extensions_follow_the_token() {
        let extensions = vec!["a=1".to_owned(), "b=2".to_owned()];
        let credentials = Credentials::OauthBearer { token: secret("t"), extensions };
        let (_, first) = start(&credentials);
        assert_eq!(&first[..], b"n,,\x01auth=Bearer t\x01a=1\x01b=2\x01\x01");
    }

    #[test]
    fn a_refused_token_is_acknowledged_once() {
        let credentials =
            Credentials::OauthBearer { token: secret("ey.J"), extensions: Vec::new() };
        let (mut exchange, first) = start(&credentials);
        assert_eq!(&first[..], b"n,,\x01auth=Bearer ey.J\x01\x01");
        let Ok(Step::Send(reply)) = exchange.answer(b"{\"status\":\"invalid_token\"}") else {
            panic!("the reason is to be acknowledged")
        };
        assert_eq!(&reply[..], b"\x01");
        let (mut exchange, _) = start(&credentials);
        assert!(exchange.answer(b"") == Ok(Step::Done));
    }
}
