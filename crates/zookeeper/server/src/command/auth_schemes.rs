//! Settings of the `digest` and `ensemble` authentication schemes.

use super::error::ConfigError;
use super::keys::{DIGEST_PROVIDER, ENSEMBLE_PROVIDER};
use super::sources::ConfiguredValues;
use crate::{Config, DigestAlgorithm};
use znodes::Charset;

const ENABLED: &str = "DigestAuthenticationProvider.enabled";
const ALGORITHM: &str = "DigestAuthenticationProvider.digestAlg";
const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest";
const ENSEMBLE_NAME: &str = "ensembleAuthName";

/// Completes `config.logins`, and checks the superuser's digest.
pub(super) fn apply(
    values: &ConfiguredValues,
    config: &mut Config,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let algorithm = DigestAlgorithm::from_name(values.text(ALGORITHM)).ok_or_else(|| {
        let names = DigestAlgorithm::ALL.map(|algorithm| algorithm.name).join(", ");
        values.invalid(ALGORITHM, &format!("is not supported: expected one of {names}"))
    })?;
    config.logins.digest_algorithm = algorithm;

    let file_encoding = values.system_properties.get("file.encoding").unwrap_or_default();
    config.charset = charset(file_encoding.as_deref(), warnings);
    config.logins.ensemble_names = ensemble_names(values)?;

    config.digest_scheme = values.is_true(ENABLED) || values.has_provider(DIGEST_PROVIDER);
    if config.digest_scheme && !values.is_true(ENABLED) {
        return Err(values.invalid(
            ENABLED,
            &format!("conflicts with the authProvider key for {DIGEST_PROVIDER}: remove one"),
        ));
    }
    if !config.digest_scheme && config.logins.required.iter().any(|scheme| scheme == "digest") {
        return Err(values.invalid("enforce.auth.schemes", &format!("requires {ENABLED}=true")));
    }

    match &config.super_digest {
        Some(_) if !config.digest_scheme => {
            warnings.push(format!("{SUPER_DIGEST} has no effect with {ENABLED}=false"))
        }
        Some(digest) if !algorithm.can_produce(digest) => warnings.push(format!(
            "{SUPER_DIGEST} matches no password: expected USER:HASH, with the base64 {} hash of \
             USER:PASSWORD",
            algorithm.name
        )),
        _ => {}
    }
    Ok(())
}

/// The default charset of Java. As since Java 18, the locale has no effect, because ASCII weakens
/// non-ASCII passwords.
fn charset(file_encoding: Option<&str>, warnings: &mut Vec<String>) -> Charset {
    match file_encoding.map(str::to_ascii_uppercase).as_deref() {
        None | Some("UTF-8" | "UTF8") => Charset::Utf8,
        Some("US-ASCII" | "ASCII" | "ANSI_X3.4-1968") => Charset::Ascii,
        Some(name) => {
            warnings.push(format!(
                "-Dfile.encoding={} is not supported, so non-ASCII passwords and paths are hashed \
                 as UTF-8: use UTF-8 or US-ASCII",
                name.escape_debug()
            ));
            Charset::Utf8
        }
    }
}

fn ensemble_names(values: &ConfiguredValues) -> Result<Option<Vec<String>>, ConfigError> {
    let is_enabled = values.has_provider(ENSEMBLE_PROVIDER);
    if !is_enabled && values.is_set(ENSEMBLE_NAME) {
        return Err(values.invalid(
            ENSEMBLE_NAME,
            &format!("requires authProvider.ensemble={ENSEMBLE_PROVIDER}"),
        ));
    }
    Ok(is_enabled.then(|| {
        values
            .text(ENSEMBLE_NAME)
            .split_terminator(',')
            .map(|name| name.trim().to_owned())
            .collect()
    }))
}
