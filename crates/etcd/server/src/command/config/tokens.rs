//! Auth token and password settings: `--auth-token`, `--auth-token-ttl`, `--bcrypt-cost`.

use crate::auth::{JWT_OPTIONS, TokenKind};
use crate::command::error::ConfigError;
use crate::command::sources::FlagValues;
use crate::command::value::{FlagKind, ParsedFlagValue};
use std::time::Duration;

/// The cost that etcd falls back to if `--bcrypt-cost` is out of range.
const DEFAULT_BCRYPT_COST: u32 = 10;

/// The token settings parsed from the flags.
pub(super) struct TokenSettings {
    pub(super) kind: TokenKind,
    pub(super) ttl: Duration,
    pub(super) bcrypt_cost: u32,
}

pub(super) fn read(values: &FlagValues, warnings: &mut Vec<String>) -> Result<TokenSettings, ConfigError> {
    let parse_duration = |text: &str| match ParsedFlagValue::parse(FlagKind::Duration, text) {
        Ok(ParsedFlagValue::Duration(nanoseconds)) => u64::try_from(nanoseconds).ok().map(Duration::from_nanos),
        _ => None,
    };

    let mut options: Vec<&str> = values.text("auth-token").split(',').collect();
    if values.is_from_file() {
        let is_unknown = |option: &mut &str| option.split_once('=').is_some_and(|(name, _)| !JWT_OPTIONS.contains(&name));
        warnings.extend(options.extract_if(1.., is_unknown).map(|option| {
            format!("auth-token: the security setting {option} has no effect; the options are {}", JWT_OPTIONS.join(", "))
        }));
    }
    let kind = TokenKind::read(&options.join(","), parse_duration)
        .map_err(|error| ConfigError::Invalid(format!("--auth-token={}: {error}", values.text("auth-token"))))?;

    let ttl = match values.number("auth-token-ttl") {
        0 => 300,
        seconds => seconds.min(u32::MAX.into()),
    };

    let cost = values.number("bcrypt-cost");
    let bcrypt_cost = u32::try_from(cost).ok().filter(|cost| (4..=31).contains(cost)).unwrap_or_else(|| {
        warnings.push(format!("--bcrypt-cost={cost} is outside the range 4 to 31; using {DEFAULT_BCRYPT_COST}"));
        DEFAULT_BCRYPT_COST
    });

    Ok(TokenSettings { kind, ttl: Duration::from_secs(ttl), bcrypt_cost })
}
