//! Reads a profile from the AWS CLI's files, which the S3 library does not.

use super::error::ConfigError;
use super::variables::Variables;
use configparser::ini::Ini;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The variable with a file's path, and the file's name in `~/.aws`.
const FILES: [(&str, &str); 2] =
    [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")];
/// The settings of a profile, each with the variable that takes precedence.
const KEYS: [(&str, &str); 3] = [
    ("aws_access_key_id", "AWS_ACCESS_KEY_ID"),
    ("aws_secret_access_key", "AWS_SECRET_ACCESS_KEY"),
    ("aws_session_token", "AWS_SESSION_TOKEN"),
];
const OTHER_SETTINGS: [(&str, &str); 9] = [
    ("region", "AWS_REGION"),
    ("endpoint_url", "AWS_ENDPOINT_URL"),
    ("ignore_configured_endpoint_urls", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"),
    ("use_fips_endpoint", "AWS_USE_FIPS_ENDPOINT"),
    ("use_dualstack_endpoint", "AWS_USE_DUALSTACK_ENDPOINT"),
    ("addressing_style", "AWS_S3_ADDRESSING_STYLE"),
    ("ec2_metadata_service_endpoint", "AWS_EC2_METADATA_SERVICE_ENDPOINT"),
    ("ec2_metadata_service_endpoint_mode", "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"),
    ("ec2_metadata_v1_disabled", "AWS_EC2_METADATA_V1_DISABLED"),
];
/// Settings with which the AWS CLI would use another identity or server.
const UNSUPPORTED: [&str; 5] =
    ["role_arn", "sso_session", "sso_start_url", "credential_process", "services"];

/// A nested setting, such as `addressing_style` below `s3`, has its plain name.
type Section = BTreeMap<String, String>;

/// Fills the unset variables from the profile.
pub(super) fn apply(
    variables: &mut Variables,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let selected = variables.get("AWS_PROFILE").map(str::to_owned);
    let name = selected.as_deref().unwrap_or("default");
    let source = variables.credential_source();

    let mut exists = false;
    let mut is_used = false;
    for (variable, file) in FILES {
        let mut sections = read(variables, variable, file)?;
        // An empty file, such as /dev/null, is the usual way to disable the default one.
        let is_given = variables.has(variable) && !sections.is_empty();
        let Some(section) =
            section_names(file, name).iter().find_map(|name| sections.remove(&name.to_lowercase()))
        else {
            if is_given {
                warnings.push(format!(
                    "{variable} has no effect: it has no section [{}]",
                    section_names(file, name)[0]
                ));
            }
            continue;
        };
        exists = true;

        let has_effect = apply_section(&section, variables);
        is_used |= has_effect;
        if let Some(source) = source
            && section.contains_key(KEYS[0].0)
            && (is_given || selected.is_some())
        {
            let selector = if is_given { variable } else { "AWS_PROFILE" };
            warnings
                .push(format!("the keys of {selector} have no effect: {source} takes precedence"));
        } else if is_given && !has_effect {
            warnings.push(format!(
                "{variable} has no effect: its profile {name:?} adds nothing to the other settings"
            ));
        }
        if selected.is_some() || is_given || source.is_none() {
            let unsupported =
                UNSUPPORTED.into_iter().filter(|&setting| section.contains_key(setting));
            warnings.extend(
                unsupported.map(|setting| {
                    format!("{setting} in the AWS profile {name:?} is not supported")
                }),
            );
        }
    }

    match selected.as_ref() {
        Some(_) if !exists => Err(ConfigError::UnknownProfile(name.to_owned())),
        Some(_) if variables.credential_source().is_none() => {
            Err(ConfigError::ProfileWithoutKeys(name.to_owned()))
        }
        Some(_) if !is_used => {
            warnings.push(format!(
                "AWS_PROFILE has no effect: the profile {name:?} adds nothing to the other settings"
            ));
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns whether a variable was set.
fn apply_section(section: &Section, variables: &mut Variables) -> bool {
    let keys: &[(&str, &str)] = if variables.credential_source().is_none() { &KEYS } else { &[] };
    let mut has_effect = false;
    for (setting, variable) in keys.iter().copied().chain(OTHER_SETTINGS) {
        has_effect |=
            section.get(setting).is_some_and(|value| variables.set_default(variable, value));
    }
    has_effect
}

/// The usual spelling is the first.
fn section_names(file: &str, profile: &str) -> Vec<String> {
    match (file, profile) {
        ("config", "default") => vec!["default".to_owned(), "profile default".to_owned()],
        ("config", _) => vec![format!("profile {profile}")],
        _ => vec![profile.to_owned()],
    }
}

fn read(
    variables: &Variables,
    variable: &str,
    file: &str,
) -> Result<BTreeMap<String, Section>, ConfigError> {
    let default =
        || Some(std::env::home_dir()?.join(".aws").join(file)).filter(|path| path.is_file());
    let Some(path) = variables.get(variable).map(PathBuf::from).or_else(default) else {
        return Ok(BTreeMap::new());
    };

    let text = cli::text::read(&path).map_err(|error| ConfigError::UnreadableFile {
        path: path.clone(),
        variable: variable.to_owned(),
        error,
    })?;
    parse(&text).ok_or(ConfigError::NotIniFile(path))
}

/// Names become lowercase. The parser's error is dropped, because it may quote a secret.
fn parse(text: &[u8]) -> Option<BTreeMap<String, Section>> {
    let setting = |(name, value): (String, Option<String>)| {
        Some((name, value?.trim_matches(['"', '\'']).trim().to_owned()))
            .filter(|(_, value)| !value.is_empty())
    };
    let sections = Ini::new().read(String::from_utf8_lossy(text).replace('\r', "\n")).ok()?;
    Some(
        sections
            .into_iter()
            .map(|(name, settings)| (name, settings.into_iter().filter_map(setting).collect()))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_is_read_as_people_save_it() {
        let sections = parse(
            b"[Prod]\rAWS_ACCESS_KEY_ID=\"id\"\r\nregion =\ns3 =\n  addressing_style = path\n",
        )
        .unwrap();
        let expected = [("aws_access_key_id", "id"), ("addressing_style", "path")];
        assert_eq!(
            sections["prod"],
            Section::from(expected.map(|(name, value)| (name.to_owned(), value.to_owned())))
        );
    }
}
