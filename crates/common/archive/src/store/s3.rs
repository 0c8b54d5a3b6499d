//! An archive in an S3 bucket. The endpoint, the credentials and the encryption come from the `AWS_` environment variables.

use super::Store;
use super::http::Connector;
use super::signing::OpenSsl;
use crate::Result;
use bytes::Bytes;
use configparser::ini::Ini;
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

pub(super) struct Bucket {
    client: AmazonS3,
    prefix: String,
    url: String,
    runtime: Runtime,
}

pub(super) fn parse_prefix(prefix: &str) -> Result<String> {
    let path =
        Path::parse(prefix).map_err(|_| "the prefix must not contain control characters, or an empty, `.` or `..` part")?;
    Ok(path.to_string())
}

impl Bucket {
    pub(super) fn open(bucket: &str, prefix: &str) -> Result<Bucket> {
        let url = format!("s3://{bucket}/{prefix}");
        let failed = |error: &dyn std::fmt::Display| format!("cannot open {url}: {}", without_secrets(&error.to_string()));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| failed(&error))?;
        let builder = with_profile(AmazonS3Builder::from_env()).map_err(|error| failed(&error))?;
        // The library panics if it cannot put a value into a request, as with the newline at the end of a Kubernetes secret.
        let keys = [Key::AccessKeyId, Key::SecretAccessKey, Key::Token, Key::Region, Key::Endpoint, Key::S3Endpoint];
        let builder = keys.into_iter().try_fold(builder, trim_value).map_err(|error| failed(&error))?;
        let retry = RetryConfig { max_retries: 2, retry_timeout: Duration::from_secs(30), ..RetryConfig::default() };
        let builder = builder.with_bucket_name(bucket).with_retry(retry).with_disable_bulk_delete(true);
        let builder = builder.with_crypto_provider(Arc::new(OpenSsl));
        let client = builder.with_http_connector(Connector::new()?).build().map_err(|error| failed(&error))?;
        Ok(Bucket { client, prefix: prefix.to_owned(), url, runtime })
    }

    fn path(&self, name: &str) -> Path {
        Path::parse(format!("{}/{name}", self.prefix)).expect("the prefix was validated, and our names are valid")
    }

    fn run<T>(&self, action: &str, request: impl Future<Output = object_store::Result<T>>) -> Result<T> {
        let result = self.runtime.block_on(request);
        result.map_err(|error| format!("cannot {action} {}: {}", self.url, without_secrets(&error.to_string())))
    }
}

impl Store for Bucket {
    fn put(&self, name: &str, contents: Bytes) -> Result<()> {
        self.run("write to", self.client.put(&self.path(name), contents.into())).map(drop)
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        self.run("read from", async {
            match self.client.get(&self.path(name)).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                found => found?.bytes().await.map(Some),
            }
        })
    }

    fn list(&self, dir: &str, after: &str) -> Result<Vec<String>> {
        let (dir, start) = (self.path(dir), if self.prefix.is_empty() { 0 } else { self.prefix.len() + 1 });
        let objects = if after.is_empty() {
            self.client.list(Some(&dir))
        } else {
            self.client.list_with_offset(Some(&dir), &self.path(after))
        };
        let names = objects.map_ok(|object| object.location.as_ref().get(start..).unwrap_or_default().to_owned());
        self.run("list", names.try_collect())
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.run("delete from", async {
            match self.client.delete(&self.path(name)).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                deleted => deleted,
            }
        })
    }
}

fn trim_value(builder: AmazonS3Builder, key: Key) -> Result<AmazonS3Builder> {
    let Some(value) = builder.get_config_value(&key) else { return Ok(builder) };
    let (value, name) = (value.trim(), key.as_ref().to_ascii_uppercase());
    let is_url = |uri: ::http::Uri| matches!(uri.scheme_str(), Some("http" | "https")) && !value.contains(['@', '?']);
    match key {
        Key::Endpoint | Key::S3Endpoint if !value.parse().is_ok_and(is_url) => {
            Err("AWS_ENDPOINT_URL must be a URL without credentials, such as https://s3.example.com:9000".to_owned())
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

/// Keeps only the code of an error response. Its XML may repeat the access key and the session token.
fn without_secrets(message: &str) -> String {
    let Some((start, body)) = message.split_once('<') else { return message.to_owned() };
    let code = body.split_once("Code>").and_then(|(_, rest)| rest.split_once('<')).map_or("", |(code, _)| code);
    format!("{start}{code}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_keeps_only_the_code_of_the_response() {
        let message =
            "403 Forbidden: <?xml?><Error><Code>SignatureDoesNotMatch</Code><AWSAccessKeyId>AKIA</AWSAccessKeyId></Error>";
        assert_eq!(without_secrets(message), "403 Forbidden: SignatureDoesNotMatch");
    }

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
