//! Auth token and password settings: `--auth-token`, `--auth-token-ttl`, `--bcrypt-cost`.

use crate::TokenKind;
use crate::command::error::ConfigFault;
use crate::command::sources::FlagValues;
use crate::command::value::{FlagKind, ParsedFlagValue};
use std::time::Duration;

/// The cost that etcd falls back to if `--bcrypt-cost` is out of range.
const COST: u32 = 10;

/// The token settings parsed from the flags.
pub(super) struct TokenSettings {
    pub(super) kind: TokenKind,
    pub(super) ttl: Duration,
    pub(super) bcrypt_cost: u32,
}

pub(super) fn read(given: &FlagValues, warnings: &mut Vec<String>) -> Result<TokenSettings, ConfigFault> {
    let span = |text: &str| match ParsedFlagValue::parse(FlagKind::Span, text) {
        Ok(ParsedFlagValue::Span(nanoseconds)) => u64::try_from(nanoseconds).ok().map(Duration::from_nanos),
        _ => None,
    };
    let kind = TokenKind::read(given.text("auth-token"), span)
        .map_err(|error| ConfigFault::Rule(format!("--auth-token={}: {error}", given.text("auth-token"))))?;
    let ttl = match given.number("auth-token-ttl") {
        0 => 300,
        seconds => seconds,
    };
    let cost = given.number("bcrypt-cost");
    let bcrypt_cost = u32::try_from(cost).ok().filter(|cost| (4..=31).contains(cost)).unwrap_or_else(|| {
        warnings.push(format!("--bcrypt-cost={cost} is outside the range 4 to 31; using {COST}"));
        COST
    });
    Ok(TokenSettings { kind, ttl: Duration::from_secs(ttl), bcrypt_cost })
}
