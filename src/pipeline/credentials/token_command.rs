//! Takes tokens from the output of `sasl.token_command`.

use super::command;
use super::error::CredentialsError;
use super::reader::first_line;
use super::renewer::{Fetched, Source};
use crate::config::SaslSettings;
use crate::outputs::sasl::Credentials;

pub(super) struct TokenCommand {
    command: String,
    extensions: Vec<String>,
}

impl TokenCommand {
    pub(super) fn new(command: &str, sasl: &SaslSettings) -> Self {
        Self { command: command.to_owned(), extensions: sasl.extension_pairs() }
    }
}

impl Source<Credentials> for TokenCommand {
    fn fetch(&mut self) -> Result<Fetched<Credentials>, CredentialsError> {
        let token = first_line(&command::output(&self.command)?, self.name())?;

        #[cfg(feature = "http")]
        let lifetime = super::jwt::lifetime(token.expose(), crate::primitives::clock::wall_ms());
        // This build has no JSON parser.
        #[cfg(not(feature = "http"))]
        let lifetime = None;

        let value = Credentials::OauthBearer { token, extensions: self.extensions.clone() };
        Ok(Fetched { value, lifetime })
    }

    fn name(&self) -> &'static str {
        "sasl.token_command"
    }
}
