//! Gets the access key with which `outputs::aws` signs.

mod fetch;
mod provider;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::config::secrets::{AcceptedSecrets, Current};
use crate::config::{SecretSource, Settings};
use crate::outputs::aws::signer::{Signer, SigningScope};
use crate::outputs::aws::{host, msk};
use crate::outputs::sasl::{Credentials, Secret};
use crate::pipeline::credentials::aws::provider::{Provider, Variables};
use crate::pipeline::credentials::error::CredentialsError;
use crate::pipeline::credentials::http::HttpClient;
use crate::pipeline::credentials::renewer::{Fetched, Source};
use crate::primitives::clock;

/// The source of `aws.credentials`.
pub(super) struct AwsSource {
    provider: Provider,
    client: HttpClient,
    scope: SigningScope,
    secrets: Arc<AcceptedSecrets>,
}

impl AwsSource {
    /// Reads the environment and any token, but contacts nothing.
    pub(super) fn new(settings: &Settings) -> Result<Self, CredentialsError> {
        let variables = &|name: &str| {
            let value = std::env::var(name).ok()?;
            // A value from a Kubernetes Secret often ends with a newline.
            Some(value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let scope = scope(settings, variables).map_err(failure)?;
        let provider = Provider::choose(settings, &scope.region, variables).map_err(failure)?;

        let mut client = HttpClient::new(settings)?;
        if !matches!(provider, Provider::WebIdentity(_)) {
            // A proxy would reach the endpoints of its own host.
            client = client.without_proxy();
        }

        let source = Self { provider, client, scope, secrets: settings.secrets.clone() };
        // The process may drop root before its first request.
        let _reported_by_fetch = source.token();
        Ok(source)
    }

    fn token(&self) -> Result<Current<Option<Secret>, String>, String> {
        let read = self.provider.token().map(SecretSource::read).transpose();
        self.secrets.aws_token.update(read)
    }
}

impl Source<Credentials> for AwsSource {
    fn fetch(&mut self) -> Result<Fetched<Credentials>, CredentialsError> {
        let token = self.token().map_err(failure)?;
        let fetched = fetch::keys(&self.provider, token.value.as_ref(), &self.client);
        let Fetched { value: keys, lifetime } =
            fetched.map_err(|cause| failure(token.explain(cause)))?;

        let signer = Signer { keys, scope: self.scope.clone(), clock: clock::wall_ms };
        Ok(Fetched { value: Credentials::Aws(signer), lifetime })
    }
}

fn failure(cause: String) -> CredentialsError {
    CredentialsError::Issuer(format!("aws.credentials: {cause}"))
}

fn scope(settings: &Settings, variables: Variables<'_>) -> Result<SigningScope, String> {
    let aws = &settings.aws;
    let hosts = || settings.target.hosts.iter().map(|(name, _)| name.as_str());
    let region = aws
        .region
        .clone()
        .or_else(|| hosts().find_map(host::region))
        .or_else(|| provider::own_region(variables))
        .ok_or("the host name has no region; set aws.region or AWS_REGION to one like eu-west-1")?;

    let usual = match settings.target.scheme.api {
        Some(api) => hosts().find_map(host::service).or(api.aws_service),
        None => Some(msk::SERVICE),
    };
    let service = aws.service.as_deref().or(usual);
    let service = service.ok_or("the host name has no known service; set aws.service")?;
    Ok(SigningScope { region, is_region_fixed: aws.region.is_some(), service: service.to_owned() })
}
