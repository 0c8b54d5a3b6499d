//! Configures the S3 client. The endpoint, the credentials and the encryption come from the `AWS_`
//! environment variables.
//!
//! No documented variable is silently ignored. It is an error if the data would otherwise go to
//! another server or be encrypted with another key. If the backup is the same without the variable,
//! a warning suffices.

use super::clock::ServerClock;
use super::error::ConfigError;
use super::failure::Failure;
use super::http::{Server, Transport};
use super::signing::OpenSsl;
use super::variables::Variables;
use super::{addressing, endpoints, profile};
use http::Uri;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum, S3ConditionalPut};
use std::sync::Arc;

/// Sends no request. All clients of the returned builder share their connections and credentials.
pub(super) fn configure(
    bucket: &str,
    mut variables: Variables,
    clock: Arc<ServerClock>,
    warnings: &mut Vec<String>,
) -> Result<AmazonS3Builder, ConfigError> {
    profile::apply(&mut variables, warnings)?;
    endpoints::select(&mut variables, warnings)?;
    check_credentials(&variables, warnings)?;
    check_uploads(&variables)?;

    let settings = variables
        .iter()
        .filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse::<Key>().ok()?, value)));
    let mut builder = settings
        .fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value));
    [Key::AccessKeyId, Key::SecretAccessKey, Key::Token, Key::Region]
        .into_iter()
        .try_for_each(|key| check_value(&builder, key))?;
    if variables.boolean("AWS_EC2_METADATA_V1_DISABLED")? == Some(true) {
        builder = builder.with_config(Key::ImdsV1Fallback, "false");
    }

    let (credential_server, address_key) = credential_server(&builder);
    let needs_credential_server = !variables.has("AWS_ACCESS_KEY_ID")
        && variables.boolean("AWS_SKIP_SIGNATURE")? != Some(true);
    if needs_credential_server {
        match credential_server {
            Server::Sts => builder = builder.with_config(address_key, endpoints::sts(&variables)?),
            Server::InstanceMetadata
                if variables.boolean("AWS_EC2_METADATA_DISABLED")? == Some(true) =>
            {
                return Err(ConfigError::NoCredentials);
            }
            Server::InstanceMetadata => {
                builder = builder
                    .with_config(address_key, endpoints::instance_metadata(&variables, warnings)?);
            }
            _ => check_value(&builder, address_key)?,
        }
    }

    let has_secure_credential_server = needs_credential_server
        && builder.get_config_value(&address_key).is_some_and(|url| is_https(&url));
    if variables.has("AWS_CA_BUNDLE")
        && !variables.endpoint().is_none_or(is_https)
        && !has_secure_credential_server
    {
        warnings.push("AWS_CA_BUNDLE has no effect: the S3 endpoint uses http://, so nothing is encrypted in \
             transit".to_owned());
    }
    let tls = tls::Settings {
        ca_file: variables.get("AWS_CA_BUNDLE").map(Into::into),
        ..tls::Settings::default()
    };
    let tls = tls::Connector::new(tls, None).map_err(ConfigError::CaBundle)?;

    let builder = addressing::configure(builder, bucket, &variables, warnings)?
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
        .with_conditional_put(S3ConditionalPut::ETagMatch)
        .with_disable_bulk_delete(true)
        .with_crypto_provider(Arc::new(OpenSsl))
        // The library ignores a container's full URI without a token file, and does not trim the
        // token. `Transport` adds it.
        .with_config(Key::ContainerAuthorizationTokenFile, "/dev/null");

    // The library exposes its credential providers only through a client.
    let client =
        builder.clone().with_http_connector(Transport::new(credential_server, tls.clone())).build();
    let credentials =
        client.map_err(|error| ConfigError::Client(Failure::from(error)))?.credentials().clone();
    Ok(builder
        .with_credentials(credentials)
        .with_http_connector(Transport::new(Server::S3(clock), tls)))
}

fn check_credentials(variables: &Variables, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
    let has_keys = variables.has("AWS_ACCESS_KEY_ID");
    if has_keys != variables.has("AWS_SECRET_ACCESS_KEY") {
        return Err(ConfigError::IncompleteKeys);
    }
    if variables.has("AWS_SESSION_TOKEN") && !has_keys {
        warnings.push(
            "AWS_SESSION_TOKEN has no effect without AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                .to_owned(),
        );
    }

    let warning = match (
        variables.has("AWS_ROLE_ARN"),
        variables.has("AWS_WEB_IDENTITY_TOKEN_FILE"),
    ) {
        (true, false) => Some("AWS_ROLE_ARN has no effect without AWS_WEB_IDENTITY_TOKEN_FILE"),
        (false, true) => Some("AWS_WEB_IDENTITY_TOKEN_FILE has no effect without AWS_ROLE_ARN"),
        (true, true) if has_keys => Some(
            "AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE have no effect: AWS_ACCESS_KEY_ID takes \
             precedence",
        ),
        _ => None,
    };
    warnings.extend(warning.map(str::to_owned));

    if variables.boolean("AWS_SKIP_SIGNATURE")? == Some(true) {
        warnings.push("no credentials are used, because AWS_SKIP_SIGNATURE is set".to_owned());
    }
    Ok(())
}

/// The library ignores a KMS key without a type of encryption, and its errors do not name the
/// variable.
fn check_uploads(variables: &Variables) -> Result<(), ConfigError> {
    let uses_kms = match variables.get("AWS_SERVER_SIDE_ENCRYPTION") {
        Some("aws:kms" | "aws:kms:dsse") => true,
        Some("AES256" | "sse-c") | None => false,
        Some(other) => {
            return Err(ConfigError::invalid(
                "AWS_SERVER_SIDE_ENCRYPTION",
                other,
                "AES256 or aws:kms",
            ));
        }
    };
    if variables.has("AWS_SSE_KMS_KEY_ID") && !uses_kms {
        return Err(ConfigError::KmsKeyWithoutKms);
    }

    match variables.get("AWS_CHECKSUM_ALGORITHM") {
        Some(name) if name.parse::<Checksum>().is_err() => {
            Err(ConfigError::invalid("AWS_CHECKSUM_ALGORITHM", name, "SHA256 or CRC64NVME"))
        }
        _ => Ok(()),
    }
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

/// The library panics if it cannot put a value into a request.
fn check_value(builder: &AmazonS3Builder, key: Key) -> Result<(), ConfigError> {
    let Some(value) = builder.get_config_value(&key) else { return Ok(()) };
    let name = key.as_ref().to_ascii_uppercase();
    let is_url =
        value.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    match key {
        Key::ContainerCredentialsFullUri if !is_url => Err(ConfigError::NotHttpUrl { name }),
        _ if !value.chars().all(|it| it.is_ascii_graphic()) => {
            Err(ConfigError::InvalidCharacter { name })
        }
        _ => Ok(()),
    }
}

fn is_https(url: &str) -> bool {
    url.parse().is_ok_and(|uri| super::proxy::is_https(&uri))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: &str = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret";
    const WEB_IDENTITY: &str = "AWS_ROLE_ARN=role AWS_WEB_IDENTITY_TOKEN_FILE=/token";
    const PROFILES: &str = "[prod]\naws_access_key_id = profile-id\naws_secret_access_key = secret\n[profile prod]\n\
         region = eu-west-1\n[profile fips]\nuse_fips_endpoint = true\n[profile role]\nrole_arn = \
         role\nregion = eu-west-1\n";

    /// The value `PROFILES` becomes the path of a file with that text. Returns the warnings as one
    /// text.
    fn configure_with(assignments: &str) -> Result<(AmazonS3Builder, String), ConfigError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, PROFILES).unwrap();
        let assignments = format!(
            "AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null {assignments}"
        );
        let pairs = assignments.split(' ').filter_map(|assignment| assignment.split_once('='));
        let pairs = pairs.map(|(name, value)| {
            (name, if value == "PROFILES" { file.path().to_str().unwrap() } else { value })
        });

        let mut warnings = Vec::new();
        let builder = configure("bucket", Variables::new(pairs)?, Arc::default(), &mut warnings)?;
        Ok((builder, warnings.join("\n")))
    }

    #[test]
    fn consistent_variables_apply_without_a_warning() {
        let profile =
            "AWS_PROFILE=prod AWS_SHARED_CREDENTIALS_FILE=PROFILES AWS_CONFIG_FILE=PROFILES";
        let fips_profile = format!("{KEYS} AWS_PROFILE=fips AWS_CONFIG_FILE=PROFILES");
        let endpoints = format!("{WEB_IDENTITY} AWS_ENDPOINT_URL=http://a.test");
        for (assignments, key, expected) in [
            ("AWS_ACCESS_KEY_ID=id\n AWS_SECRET_ACCESS_KEY=secret", Key::AccessKeyId, Some("id")),
            (&format!("{KEYS} AWS_SESSION_TOKEN="), Key::Token, None),
            (&format!("{KEYS} AWS_SESSION_TOKEN=a AWS_TOKEN=b"), Key::Token, Some("a")),
            (
                &format!("{KEYS} AWS_PROFILE=prod AWS_CONFIG_FILE=PROFILES"),
                Key::Region,
                Some("eu-west-1"),
            ),
            (&format!("{WEB_IDENTITY} AWS_ACCESS_KEY_ID="), Key::AccessKeyId, None),
            (profile, Key::AccessKeyId, Some("profile-id")),
            ("AWS_DEFAULT_REGION=a", Key::Region, Some("a")),
            (
                "AWS_REGION=cn-north-1 AWS_USE_FIPS_ENDPOINT=",
                Key::S3Endpoint,
                Some("https://s3.cn-north-1.amazonaws.com.cn"),
            ),
            (
                &fips_profile,
                Key::S3Endpoint,
                Some("https://bucket.s3-fips.us-east-1.amazonaws.com"),
            ),
            (
                &format!("{WEB_IDENTITY} AWS_USE_DUALSTACK_ENDPOINT=true"),
                Key::StsEndpoint,
                Some("https://sts.us-east-1.api.aws"),
            ),
            (
                &format!("{endpoints} AWS_ENDPOINT_URL_S3=http://b.test"),
                Key::StsEndpoint,
                Some("http://a.test"),
            ),
            (
                &format!("{endpoints} AWS_ENDPOINT_URL_STS=http://b.test"),
                Key::StsEndpoint,
                Some("http://b.test"),
            ),
            (
                "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=IPv6",
                Key::MetadataEndpoint,
                Some("http://[fd00:ec2::254]"),
            ),
            (
                "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://a.test/",
                Key::MetadataEndpoint,
                Some("http://a.test"),
            ),
            (
                "AWS_EC2_METADATA_V1_DISABLED=true AWS_IMDSV1_FALLBACK=true",
                Key::ImdsV1Fallback,
                Some("false"),
            ),
            (&format!("{KEYS} AWS_EC2_METADATA_DISABLED=true"), Key::AccessKeyId, Some("id")),
            (
                "AWS_SERVER_SIDE_ENCRYPTION=aws:kms\n AWS_SSE_KMS_KEY_ID=k",
                "aws_sse_kms_key_id".parse().unwrap(),
                Some("k"),
            ),
        ] {
            let (builder, warnings) = configure_with(assignments).unwrap();
            assert_eq!(
                (builder.get_config_value(&key).as_deref(), warnings.as_str()),
                (expected, ""),
                "{assignments}"
            );
        }
    }

    #[test]
    fn variable_without_an_effect_is_named_in_a_warning() {
        for (assignments, expected) in [
            ("AWS_SESSION_TOKEN=a", "AWS_SESSION_TOKEN has no effect"),
            (&format!("{WEB_IDENTITY} AWS_SESSION_TOKEN=a"), "AWS_SESSION_TOKEN has no effect"),
            (&format!("{KEYS} AWS_ROLE_ARN=role"), "AWS_ROLE_ARN has no effect"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE=/token", "AWS_WEB_IDENTITY_TOKEN_FILE has no effect"),
            (
                &format!("{KEYS} {WEB_IDENTITY}"),
                "AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE have no effect",
            ),
            (&format!("{KEYS} AWS_SKIP_SIGNATURE=true"), "no credentials are used"),
            (
                &format!("{KEYS} AWS_PROFILE=prod AWS_SHARED_CREDENTIALS_FILE=PROFILES"),
                "keys of AWS_SHARED_CREDENTIALS_FILE",
            ),
            (
                &format!("{WEB_IDENTITY} AWS_PROFILE=prod AWS_SHARED_CREDENTIALS_FILE=PROFILES"),
                "AWS_PROFILE has no effect",
            ),
            (
                &format!("{KEYS} AWS_PROFILE=prod AWS_CONFIG_FILE=PROFILES AWS_REGION=a"),
                "AWS_CONFIG_FILE has no effect",
            ),
            (
                &format!("{KEYS} AWS_PROFILE=role AWS_CONFIG_FILE=PROFILES"),
                "role_arn in the AWS profile",
            ),
            (
                "AWS_SHARED_CREDENTIALS_FILE=PROFILES",
                "AWS_SHARED_CREDENTIALS_FILE has no effect: it has no section [default]",
            ),
            (
                "AWS_ENDPOINT_URL=http://a.test AWS_ENDPOINT_URL_S3=http://b.test",
                "AWS_ENDPOINT_URL has no effect",
            ),
            (
                "AWS_ENDPOINT_URL=http://a.test AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true",
                "AWS_ENDPOINT_URL has no effect",
            ),
            (
                "AWS_ENDPOINT_URL=http://a.test AWS_USE_FIPS_ENDPOINT=true",
                "AWS_USE_FIPS_ENDPOINT has no effect",
            ),
            (
                "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://a.test \
                 AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=IPv6",
                "MODE has no effect",
            ),
            ("AWS_ENDPOINT_URL=http://[::1] AWS_S3_ADDRESSING_STYLE=virtual", "needs a host name"),
            (
                "AWS_S3_ADDRESSING_STYLE=path AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true",
                "addressing_style has no effect",
            ),
        ] {
            let (_, warnings) = configure_with(assignments).unwrap();
            assert!(warnings.contains(expected), "{assignments}: {warnings}");
        }
    }

    #[test]
    fn invalid_variable_is_named_in_an_error() {
        for (assignments, expected) in [
            ("AWS_SSE_KMS_KEY_ID=k", "AWS_SSE_KMS_KEY_ID needs"),
            ("AWS_SSE_KMS_KEY_ID=k AWS_SERVER_SIDE_ENCRYPTION=AES256", "AWS_SSE_KMS_KEY_ID needs"),
            ("AWS_SERVER_SIDE_ENCRYPTION=kms", "invalid AWS_SERVER_SIDE_ENCRYPTION"),
            ("AWS_CHECKSUM_ALGORITHM=CRC32", "invalid AWS_CHECKSUM_ALGORITHM"),
            ("AWS_SECRET_ACCESS_KEY=secret", "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
            (&format!("{KEYS} AWS_SESSION_TOKEN=a\nb"), "AWS_SESSION_TOKEN contains"),
            (
                &format!("{KEYS} AWS_PROFILE=other AWS_CONFIG_FILE=PROFILES"),
                "AWS_PROFILE does not exist",
            ),
            ("AWS_PROFILE=role AWS_CONFIG_FILE=PROFILES", "AWS_PROFILE has no aws_access_key_id"),
            ("AWS_CONFIG_FILE=/dev/null/missing", "check AWS_CONFIG_FILE"),
            ("AWS_CA_BUNDLE=/dev/null/missing", "cannot load AWS_CA_BUNDLE"),
            ("AWS_ENDPOINT_URL=", "AWS_ENDPOINT_URL must"),
            ("AWS_ENDPOINT_URL=host:9000", "AWS_ENDPOINT_URL must"),
            ("AWS_ENDPOINT_URL=http://user:secret@host", "AWS_ENDPOINT_URL must"),
            ("AWS_EC2_METADATA_DISABLED=true", "AWS_EC2_METADATA_DISABLED excludes"),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT=", "AWS_EC2_METADATA_SERVICE_ENDPOINT must"),
            (
                "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=6",
                "invalid AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE",
            ),
            ("AWS_REGION=cn-north-1 AWS_USE_FIPS_ENDPOINT=true", "unset AWS_USE_FIPS_ENDPOINT"),
            ("AWS_REGION=a/b", "invalid AWS_REGION"),
            ("AWS_S3_EXPRESS=true AWS_USE_FIPS_ENDPOINT=true", "AWS_S3_EXPRESS supports"),
            ("AWS_S3_ADDRESSING_STYLE=dns", "invalid AWS_S3_ADDRESSING_STYLE"),
            ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST=maybe", "invalid AWS_VIRTUAL_HOSTED_STYLE_REQUEST"),
        ] {
            let error = configure_with(assignments).map(drop).unwrap_err().to_string();
            assert!(
                error.contains(expected) && !error.contains("secret"),
                "{assignments}: {error}"
            );
        }
    }
}
