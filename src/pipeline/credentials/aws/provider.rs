//! Decides where the access key comes from, by the variables that AWS's SDKs read. It does no I/O.

use std::path::PathBuf;

use crate::config::{AwsCredentials, HttpUrl, SecretSource, Settings, is_aws_name};
use crate::outputs::aws::signer::Keys;
use crate::outputs::sasl::Secret;

const ECS_HOST: &str = "169.254.170.2";
/// The addresses of the agents of ECS and EKS, which have no TLS.
const CONTAINER_HOSTS: [&str; 3] = [ECS_HOST, "169.254.170.23", "fd00:ec2::23"];
const INSTANCE_IPV4: &str = "http://169.254.169.254";
const INSTANCE_IPV6: &str = "http://[fd00:ec2::254]";
/// The limit on each part of an access key. Session tokens have a few kilobytes.
const KEY_BYTES_MAX: usize = 16 << 10;

/// Returns the value of an environment variable, unless it is unset or empty.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Where the access key comes from.
pub(super) enum Provider {
    Fixed(Keys),
    /// The profile of this name in AWS's configuration files.
    Profile(String),
    WebIdentity(WebIdentity),
    Container {
        url: HttpUrl,
        token: Option<SecretSource>,
    },
    Instance(HttpUrl),
}

/// The parameters of STS's `AssumeRoleWithWebIdentity`.
pub(super) struct WebIdentity {
    pub(super) url: HttpUrl,
    pub(super) role: String,
    pub(super) session: String,
    pub(super) token: SecretSource,
}

impl Provider {
    /// Takes the first provider that has any of its variables. An incomplete one is an error,
    /// because the next would have another identity. `region` is the destination's.
    pub(super) fn choose(
        settings: &Settings,
        region: &str,
        variables: Variables<'_>,
    ) -> Result<Self, String> {
        if settings.aws.credentials == AwsCredentials::Instance {
            return instance(variables).map(Self::Instance);
        }

        let required = |name: &str| variables(name).ok_or_else(|| format!("{name} is not set"));
        if variables("AWS_ACCESS_KEY_ID").or(variables("AWS_SECRET_ACCESS_KEY")).is_some() {
            let id = required("AWS_ACCESS_KEY_ID")?;
            let secret = required("AWS_SECRET_ACCESS_KEY")?;
            let keys = checked_keys(&id, &secret, variables("AWS_SESSION_TOKEN").as_deref());
            let invalid = "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY or AWS_SESSION_TOKEN has an \
                           invalid character, or is too long";
            return Ok(Self::Fixed(keys.ok_or(invalid)?));
        }
        if let Some(name) = variables("AWS_PROFILE") {
            return Ok(Self::Profile(name));
        }
        if let Some(path) = variables("AWS_WEB_IDENTITY_TOKEN_FILE") {
            return Ok(Self::WebIdentity(WebIdentity {
                url: sts(region, settings.sasl.insecure_cleartext, variables)?,
                role: required("AWS_ROLE_ARN")?,
                session: variables("AWS_ROLE_SESSION_NAME").unwrap_or("logdrive".to_owned()),
                token: file(path),
            }));
        }

        let url = container(variables)?.ok_or(
            "the environment has no AWS_ACCESS_KEY_ID, AWS_PROFILE, AWS_WEB_IDENTITY_TOKEN_FILE or \
             AWS_CONTAINER_CREDENTIALS_*_URI; for the role of an EC2 instance, set \
             aws.credentials=instance",
        )?;
        let name = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
        let in_variable = variables(name).map(|_| SecretSource::Variable(name.to_owned()));
        let in_file = variables("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(file);
        Ok(Self::Container { url, token: in_file.or(in_variable) })
    }

    /// Returns where the token is that the provider exchanges for a key.
    pub(super) fn token(&self) -> Option<&SecretSource> {
        match self {
            Self::WebIdentity(identity) => Some(&identity.token),
            Self::Container { token, .. } => token.as_ref(),
            Self::Fixed(_) | Self::Profile(_) | Self::Instance(_) => None,
        }
    }
}

/// Returns the region in which this process runs.
pub(super) fn own_region(variables: Variables<'_>) -> Option<String> {
    variables("AWS_REGION").or(variables("AWS_DEFAULT_REGION")).filter(|it| is_aws_name(it))
}

/// Returns `None` unless each part is fit for a header.
pub(super) fn checked_keys(id: &str, secret: &str, token: Option<&str>) -> Option<Keys> {
    let is_valid = |part: &str| {
        (1..=KEY_BYTES_MAX).contains(&part.len()) && part.bytes().all(|it| it.is_ascii_graphic())
    };
    (is_valid(id) && is_valid(secret) && token.is_none_or(is_valid)).then(|| Keys {
        id: id.to_owned(),
        secret: Secret::copy_of(secret.as_bytes()),
        token: token.map(|token| Secret::copy_of(token.as_bytes())),
    })
}

fn file(path: String) -> SecretSource {
    SecretSource::File(std::path::absolute(&path).unwrap_or(PathBuf::from(path)))
}

fn url(text: &str, variable: &str) -> Result<HttpUrl, String> {
    HttpUrl::parse(text).ok_or_else(|| format!("{variable} does not give a valid HTTP URL"))
}

fn sts(region: &str, allows_cleartext: bool, variables: Variables<'_>) -> Result<HttpUrl, String> {
    for name in ["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"] {
        let Some(text) = variables(name) else { continue };
        let url = url(&text, name)?;
        if !url.is_tls && !url.is_loopback() && !allows_cleartext {
            return Err(format!(
                "{name} would carry credentials unencrypted; use https, or set \
                 sasl.insecure_cleartext=true on a trusted network"
            ));
        }
        return Ok(url);
    }

    // A private network may reach only the STS of its own region.
    let region = own_region(variables).unwrap_or(region.to_owned());
    let domain = match region.split('-').next() {
        Some("cn") => "amazonaws.com.cn",
        Some("eusc") => "amazonaws.eu",
        _ => "amazonaws.com",
    };
    url(&format!("https://sts.{region}.{domain}/"), "AWS_REGION")
}

fn container(variables: Variables<'_>) -> Result<Option<HttpUrl>, String> {
    let name = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
    if let Some(path) = variables(name) {
        return url(&format!("http://{ECS_HOST}/{}", path.trim_start_matches('/')), name).map(Some);
    }

    let name = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    let Some(text) = variables(name) else { return Ok(None) };
    let url = url(&text, name)?;
    if !url.is_tls && !url.is_loopback() && !CONTAINER_HOSTS.contains(&url.host.as_str()) {
        return Err(format!("{name} must have https, a loopback address, or that of ECS or EKS"));
    }
    Ok(Some(url))
}

fn instance(variables: Variables<'_>) -> Result<HttpUrl, String> {
    let is = |name, word| variables(name).is_some_and(|value| value.eq_ignore_ascii_case(word));
    if is("AWS_EC2_METADATA_DISABLED", "true") {
        return Err("AWS_EC2_METADATA_DISABLED forbids the instance's metadata service".to_owned());
    }

    let is_ipv6 = is("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "ipv6");
    let default = if is_ipv6 { INSTANCE_IPV6 } else { INSTANCE_IPV4 };
    let name = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
    url(variables(name).as_deref().unwrap_or(default), name)
}
