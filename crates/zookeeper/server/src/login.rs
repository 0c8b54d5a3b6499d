//! Applies the client port's login to callers without a session: four-letter words and HTTP
//! requests.
//!
//! Such a caller gets paths or data only if it could also open a session, and then only as the ACLs
//! allow. HTTP has no SASL exchange, and its `digest` scheme accepts any name and password. So a
//! superuser, whose credentials the server verifies, needs no other login.

use crate::config::Config;
use crate::net::encryption::ClientTls;
use crate::replica_state::ReplicaThreadState;
use std::fmt;
use std::net::SocketAddr;
use znodes::Id;

/// A caller's identities, if the client port would serve it.
pub(crate) type Login = Result<Vec<Id>, MissingLogin>;

/// What a caller lacks to open a session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MissingLogin {
    LocalConnection,
    Certificate,
    /// Authentication with one of these schemes.
    Scheme(Vec<String>),
}

/// The login of a caller on an HTTP port.
pub(crate) fn over_http(core: &ReplicaThreadState, caller: SocketAddr, ids: Vec<Id>) -> Login {
    if ids.iter().any(Id::is_superuser) {
        return Ok(ids);
    }

    let config = core.config();
    let is_reachable = |address: SocketAddr| {
        !address.ip().to_canonical().is_loopback() || caller.ip().is_loopback()
    };
    if !core.client_address.get().is_some_and(is_reachable) {
        if !core.secure_client_address.get().is_some_and(is_reachable) && !caller.ip().is_loopback()
        {
            return Err(MissingLogin::LocalConnection);
        }
        let has_certificate = ids.iter().any(|id| id.scheme == "x509");
        if !has_certificate && core.active_client_tls().is_some_and(ClientTls::requires_certificate)
        {
            return Err(MissingLogin::Certificate);
        }
    }
    on_client_port(config, ids)
}

/// The login of a caller that has reached a client port.
pub(crate) fn on_client_port(config: &Config, ids: Vec<Id>) -> Login {
    if config.logins.is_satisfied_by(&ids) || ids.iter().any(Id::is_superuser) {
        Ok(ids)
    } else {
        Err(MissingLogin::Scheme(config.logins.required.clone()))
    }
}

impl fmt::Display for MissingLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the client port requires ")?;
        match self {
            MissingLogin::LocalConnection => f.write_str("a connection from this host"),
            MissingLogin::Certificate => f.write_str("a client certificate"),
            MissingLogin::Scheme(schemes) => write!(f, "{} authentication", schemes.join(" or ")),
        }?;
        f.write_str(": use `quorate zk`, or the admin server as a superuser")
    }
}
