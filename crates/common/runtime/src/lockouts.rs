//! The lockouts of a TLS port, as facts for the verdict.

use health::{Lockout, LockoutCause};

/// The result names clients, so it must not become part of the public facts as it is.
pub fn of_port(port: &str, is_peer: bool, lockouts: Vec<tls::Lockout>) -> Vec<Lockout> {
    let convert = |lockout: tls::Lockout| Lockout {
        port: port.to_owned(),
        is_peer,
        cause: match lockout.cause {
            tls::LockoutCause::Handshakes(reason) => {
                LockoutCause::Handshakes { reason: reason.to_owned() }
            }
            tls::LockoutCause::UntrustedCa { name, id } => LockoutCause::UntrustedCa { name, id },
        },
        count: lockout.count,
        names: lockout.peers.into_iter().collect(),
    };
    lockouts.into_iter().map(convert).collect()
}
