//! Configures the S3 client. The endpoint, the credentials and the encryption come from the `AWS_` environment variables.

use super::clock::ServerClock;
use super::failure::Failure;
use super::http::{Server, Transport};
use super::signing::OpenSsl;
use crate::Result;
use configparser::ini::Ini;
use http::Uri;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, S3ConditionalPut};
use std::path::PathBuf;
use std::sync::Arc;

/// All clients of the returned builder share their connections and credentials.
pub(super) fn configure(bucket: &str, clock: Arc<ServerClock>) -> Result<AmazonS3Builder> {
    let builder = with_profile(AmazonS3Builder::from_env())?;
    let (credential_server, address_key) = credential_server(&builder);
    // The library panics if it cannot put a value into a request, as with the newline at the end of a Kubernetes secret.
    let mut keys = vec![Key::AccessKeyId, Key::SecretAccessKey, Key::Token, Key::Region, Key::Endpoint, Key::S3Endpoint];
    if builder.get_config_value(&Key::AccessKeyId).is_none() {
        keys.push(address_key);
    }
    let builder = keys
        .into_iter()
        .try_fold(builder, trim_value)?
        .with_bucket_name(bucket)
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
        .with_conditional_put(S3ConditionalPut::ETagMatch)
        .with_disable_bulk_delete(true)
        .with_crypto_provider(Arc::new(OpenSsl))
        // The library ignores a container's full URI without a token file, and does not trim the token. `Transport` adds it.
        .with_config(Key::ContainerAuthorizationTokenFile, "/dev/null");

    let ca_file = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()).map(Into::into);
    let tls = tls::Connector::new(tls::Settings { ca_file, ..tls::Settings::default() }, None);
    let tls = tls.map_err(|error| format!("cannot load the CAs for S3: {error}"))?;

    // The library exposes its credential providers only through a client.
    let client = builder.clone().with_http_connector(Transport::new(credential_server, tls.clone())).build();
    let credentials = client.map_err(|error| Failure::from(error).message)?.credentials().clone();
    Ok(builder.with_credentials(credentials).with_http_connector(Transport::new(Server::S3(clock), tls)))
}

/// The server that the library uses if it has no access key, and the setting with its address.
fn credential_server(builder: &AmazonS3Builder) -> (Server, Key) {
    let is_set = |key: Key| builder.get_config_value(&key).is_some();
    if is_set(Key::WebIdentityTokenFile) && is_set(Key::RoleArn) {
        (Server::Sts, Key::StsEndpoint)
    } else if is_set(Key::ContainerCredentialsRelativeUri) {
        (Server::Container, Key::ContainerCredentialsRelativeUri)
    } else if is_set(Key::ContainerCredentialsFullUri) {
        (Server::Container, Key::ContainerCredentialsFullUri)
    } else {
        (Server::InstanceMetadata, Key::MetadataEndpoint)
    }
}

fn trim_value(builder: AmazonS3Builder, key: Key) -> Result<AmazonS3Builder> {
    let Some(value) = builder.get_config_value(&key) else { return Ok(builder) };
    let value = value.trim();
    let name = key.as_ref().to_ascii_uppercase();
    let is_url = value.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    match key {
        Key::Endpoint | Key::S3Endpoint if !is_url || value.contains(['@', '?']) => {
            Err("AWS_ENDPOINT_URL must be a URL without credentials, such as https://s3.example.com:9000".to_owned())
        }
        Key::StsEndpoint | Key::MetadataEndpoint | Key::ContainerCredentialsFullUri if !is_url => {
            Err(format!("{name} must be an http:// or https:// URL"))
        }
        _ if !value.chars().all(|it| it.is_ascii_graphic()) => Err(format!("{name} contains a space or an invalid character")),
        _ => Ok(builder.with_config(key, value)),
    }
}

/// Adds the settings of the AWS CLI's files, which the library does not read. The environment takes precedence.
fn with_profile(mut builder: AmazonS3Builder) -> Result<AmazonS3Builder> {
    let selected = std::env::var("AWS_PROFILE").ok().filter(|name| !name.is_empty());
    let profile = selected.as_deref().unwrap_or("default");
    let credential_keys = [Key::AccessKeyId, Key::WebIdentityTokenFile];
    let has_credentials = |builder: &AmazonS3Builder| credential_keys.iter().any(|key| builder.get_config_value(key).is_some());
    let config_section = if profile == "default" { profile.to_owned() } else { format!("profile {profile}") };
    for (variable, file, section) in
        [("AWS_SHARED_CREDENTIALS_FILE", "credentials", profile), ("AWS_CONFIG_FILE", "config", &config_section)]
    {
        let default = || Some(std::env::home_dir()?.join(".aws").join(file));
        let Some(path) = std::env::var_os(variable).map(PathBuf::from).or_else(|| default().filter(|path| path.is_file())) else {
            continue;
        };
        let text = cli::text::read(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let settings = parse_ini(&text).ok_or_else(|| format!("{} is not an INI file", path.display()))?;
        let secrets = [
            (Key::AccessKeyId, "aws_access_key_id"),
            (Key::SecretAccessKey, "aws_secret_access_key"),
            (Key::Token, "aws_session_token"),
        ];
        let needs_secrets = !has_credentials(&builder);
        for (key, name) in
            secrets.into_iter().filter(|_| needs_secrets).chain([(Key::Region, "region"), (Key::Endpoint, "endpoint_url")])
        {
            if let Some(value) = ini_value(&settings, section, name).filter(|_| builder.get_config_value(&key).is_none()) {
                builder = builder.with_config(key, value);
            }
        }
    }
    if selected.is_some() && !has_credentials(&builder) {
        return Err(format!(
            "the profile {profile:?} of AWS_PROFILE has no aws_access_key_id; roles and SSO in a profile are not supported"
        ));
    }
    Ok(builder)
}

/// The parser's error is dropped, because it may quote a secret.
fn parse_ini(text: &[u8]) -> Option<Ini> {
    let mut settings = Ini::new();
    settings.read(String::from_utf8_lossy(text).replace('\r', "\n")).ok().map(|_| settings)
}

fn ini_value(settings: &Ini, section: &str, name: &str) -> Option<String> {
    Some(settings.get(section, name)?.trim_matches(['"', '\'']).to_owned()).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_is_read_as_people_save_it() {
        let settings = parse_ini(b"[Prod]\rAWS_ACCESS_KEY_ID=\"id\"\r\nregion =\n").unwrap();
        assert_eq!(ini_value(&settings, "Prod", "aws_access_key_id").as_deref(), Some("id"));
        assert_eq!(ini_value(&settings, "Prod", "region"), None);
    }

    #[test]
    fn values_are_trimmed_or_rejected() {
        let trim =
            |key, value| trim_value(AmazonS3Builder::new().with_config(key, value), key).map(|it| it.get_config_value(&key));
        assert_eq!(trim(Key::AccessKeyId, "id\n"), Ok(Some("id".to_owned())));
        assert!(trim(Key::Token, "a\nb").is_err());
        assert!(trim(Key::Endpoint, "host:9000").is_err() && trim(Key::Endpoint, "http://user:password@host").is_err());
    }
}
