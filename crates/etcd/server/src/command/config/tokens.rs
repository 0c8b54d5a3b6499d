//! Auth token and password settings: `--auth-token`, `--auth-token-ttl`, `--bcrypt-cost`.

use crate::auth::TokenKind;
use crate::command::error::{ConfigError, invalid};
use crate::command::sources::FlagValues;
use crate::command::value::{FlagKind, ParsedFlagValue};
use std::time::Duration;

/// The token settings parsed from the flags.
pub(super) struct TokenSettings {
    pub(super) kind: TokenKind,
    pub(super) ttl: Duration,
    pub(super) bcrypt_cost: u32,
}

pub(super) fn read(values: &FlagValues) -> Result<TokenSettings, ConfigError> {
    let parse_duration = |text: &str| match ParsedFlagValue::parse(FlagKind::Duration, text) {
        Ok(ParsedFlagValue::Duration(nanoseconds)) => {
            u64::try_from(nanoseconds).ok().map(Duration::from_nanos)
        }
        _ => None,
    };

    let kind = TokenKind::read(values.text("auth-token"), parse_duration)
        .map_err(|error| ConfigError::Invalid(format!("--auth-token: {error}")))?;

    let ttl = match values.number("auth-token-ttl") {
        0 => 300,
        seconds => seconds.min(u32::MAX.into()),
    };

    let bcrypt_cost = match values.nonzero("bcrypt-cost") {
        cost @ 4..=31 => cost as u32,
        cost => return invalid(format!("--bcrypt-cost={cost} must be from 4 to 31")),
    };

    Ok(TokenSettings { kind, ttl: Duration::from_secs(ttl), bcrypt_cost })
}
