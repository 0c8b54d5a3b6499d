//! The errors of an archive's storage. Their messages contain no credentials.

use super::OBJECT_BYTES_MAX;
use super::failure::Failure;
use http::uri::InvalidUri;
use std::error::Error;
use std::io;
use std::path::PathBuf;
use tls::TlsSetupError;

const EXPECTED_LOCATION: &str = "expected a directory, file:///DIRECTORY or s3://BUCKET/PREFIX";

/// Why the archive, or an object in it, is unavailable.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("{0} is missing")]
    Missing(String),
    #[error("{0} has an unknown format; use a later version of Quorate")]
    UnknownFormat(String),
    #[error("cannot open {}: {error}; check the path, and that it is mounted", root.display())]
    OpenDirectory { root: PathBuf, error: io::Error },
    #[error("cannot {action} {}: {error}", path.display())]
    Directory { action: &'static str, path: PathBuf, error: io::Error },
    #[error("cannot {action} {url}: {error}")]
    Bucket { action: &'static str, url: String, error: Box<dyn Error + Send + Sync> },
}

/// An object exceeds [`OBJECT_BYTES_MAX`].
#[derive(Debug, thiserror::Error)]
#[error(
    "the object exceeds the limit of {} GiB; check that only Quorate writes to the archive",
    OBJECT_BYTES_MAX >> 30
)]
pub(super) struct ObjectTooLarge;

/// An invalid [`Location`](super::Location). The message omits the text, which may contain
/// credentials.
#[derive(Debug, thiserror::Error)]
pub enum LocationError {
    #[error("{EXPECTED_LOCATION}")]
    Syntax,
    #[error("{EXPECTED_LOCATION}; the address of an S3 server belongs in AWS_ENDPOINT_URL")]
    HttpUrl,
    #[error(
        "an S3 URL takes no credentials or options; set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, \
         AWS_REGION and AWS_ENDPOINT_URL in the environment"
    )]
    Credentials,
    #[error("expected s3://BUCKET/PREFIX; set AWS_ENDPOINT_URL for a server other than AWS")]
    Bucket,
    #[error("the prefix must not contain control characters, or an empty, `.` or `..` part")]
    Prefix,
    #[error("{0}")]
    Path(io::Error),
}

/// An invalid `AWS_` variable or profile.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConfigError {
    #[error("{name} is not valid UTF-8")]
    NotUtf8 { name: String },
    #[error("invalid {name} {value:?}: expected {expected}")]
    InvalidValue { name: String, value: String, expected: &'static str },
    #[error("{name} contains a space or an invalid character")]
    InvalidCharacter { name: String },
    #[error("{name} must be an http:// or https:// URL")]
    NotHttpUrl { name: String },
    #[error("{name} must be a URL without credentials, such as https://example.com:9000")]
    InvalidEndpoint { name: String },
    #[error("invalid AWS_ENDPOINT_URL: {0}")]
    EndpointSyntax(InvalidUri),
    #[error("the region {region} has no FIPS endpoint for S3; unset AWS_USE_FIPS_ENDPOINT")]
    NoFipsEndpoint { region: String },
    #[error(
        "AWS_S3_EXPRESS supports neither FIPS, dual-stack nor other partitions; use an ordinary \
         bucket"
    )]
    NoExpressEndpoint,
    #[error(
        "no credentials: AWS_EC2_METADATA_DISABLED excludes the instance's role, and no other \
         source is configured; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a web identity or \
         AWS_PROFILE"
    )]
    NoCredentials,
    #[error(
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY need each other, also in a profile; set both"
    )]
    IncompleteKeys,
    #[error(
        "AWS_SSE_KMS_KEY_ID needs AWS_SERVER_SIDE_ENCRYPTION=aws:kms; set that, or unset the key"
    )]
    KmsKeyWithoutKms,
    #[error("cannot load AWS_CA_BUNDLE: {0}")]
    CaBundle(TlsSetupError),
    #[error("cannot read {}: {error}; check {variable}", path.display())]
    UnreadableFile { path: PathBuf, variable: String, error: io::Error },
    #[error("{} is not an INI file", .0.display())]
    NotIniFile(PathBuf),
    #[error(
        "the profile {0:?} of AWS_PROFILE does not exist; add it to ~/.aws/credentials or \
         AWS_SHARED_CREDENTIALS_FILE, or unset AWS_PROFILE"
    )]
    UnknownProfile(String),
    #[error(
        "the profile {0:?} of AWS_PROFILE has no aws_access_key_id; roles and SSO in a profile are \
         not supported"
    )]
    ProfileWithoutKeys(String),
    #[error("{0}")]
    Client(Failure),
}

impl ConfigError {
    pub(super) fn invalid(name: &str, value: &str, expected: &'static str) -> ConfigError {
        ConfigError::InvalidValue { name: name.to_owned(), value: value.to_owned(), expected }
    }
}
