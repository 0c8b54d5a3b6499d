//! Parses `--auth-token`: `simple`, or
//! `jwt,sign-method=RS256,priv-key=app.rsa,pub-key=app.rsa.pub,ttl=10m`.

use super::JwtKeys;
use super::error::{JWT_OPTIONS, TokenOptionError};
use std::sync::Arc;
use std::time::Duration;

/// Default JWT lifetime, as in etcd.
const DEFAULT_TTL: Duration = Duration::from_secs(5 * 60);

/// The type of token issued to authenticated users.
#[derive(Clone, Debug, Default)]
pub enum TokenKind {
    /// Random tokens, which every member keeps in memory.
    #[default]
    Simple,
    /// Self-contained signed tokens.
    Jwt(Arc<JwtKeys>),
}

impl TokenKind {
    /// Parses the option and reads its key files. `parse_duration` parses the duration syntax of
    /// etcd's flags.
    pub fn read(
        option: &str,
        parse_duration: impl Fn(&str) -> Option<Duration>,
    ) -> Result<TokenKind, TokenOptionError> {
        let mut parts = option.split(',');
        match parts.next() {
            // In etcd an empty value means that no token is valid. An operator who sets it does not
            // intend to use tokens.
            Some("simple" | "") if !option.contains('=') => return Ok(TokenKind::Simple),
            Some("jwt") => {}
            _ => return Err(TokenOptionError::Kind(option.to_owned())),
        }

        let mut values: [Option<&str>; JWT_OPTIONS.len()] = [None; JWT_OPTIONS.len()];
        for part in parts {
            let unknown = || TokenOptionError::Option(part.to_owned());
            let (name, value) = part.split_once('=').ok_or_else(unknown)?;
            let index = JWT_OPTIONS.iter().position(|known| *known == name).ok_or_else(unknown)?;
            if values[index].replace(value).is_some() {
                return Err(unknown());
            }
        }

        // An empty value counts as unset.
        let [method, private, public, ttl] =
            values.map(|value| value.filter(|value| !value.is_empty()));

        let ttl = match ttl {
            Some(text) => {
                parse_duration(text).ok_or_else(|| TokenOptionError::Ttl(text.to_owned()))?
            }
            None => DEFAULT_TTL,
        };

        let read = |option: &'static str, path: Option<&str>| {
            let file = path.map(|path| {
                storage::whole_file::read_large(path).map_err(|source| TokenOptionError::File {
                    option,
                    path: path.into(),
                    source,
                })
            });
            file.transpose()
        };
        let private = read("priv-key", private)?;
        let public = read("pub-key", public)?;

        let keys =
            JwtKeys::new(method.unwrap_or_default(), public.as_deref(), private.as_deref(), ttl)?;
        Ok(TokenKind::Jwt(Arc::new(keys)))
    }
}
