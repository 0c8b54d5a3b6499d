//! Logins with Kerberos: SASL's mechanism GSSAPI (RFC 4752), without a security layer, as ZooKeeper uses it.
//!
//! ```text
//!   Initiator, ClientHandshake                Acceptor, ServerHandshake
//!      ── a ticket ──▶
//!      ◀── proof of the service's key ──      only if the caller asks for it,
//!      ── nothing ──▶                         and so is this
//!      ◀── signed: the layers on offer ──
//!      ── signed: the layer, a name ──▶
//! ```
//!
//! MIT's library handles tickets and keys. It is loaded on first use, so the build needs no headers, and a server without Kerberos needs
//! no library. It reads files, and [`Initiator::call`] waits for the KDC, so a server makes all these calls from another thread.

mod acceptor;
mod fault;
mod initiator;
mod keytab;
#[allow(unsafe_code, reason = "calls a library in C")]
mod library;
mod names;

pub use acceptor::{Acceptor, Authenticated, HandshakeStep, ServerHandshake};
pub use fault::Fault;
pub use initiator::{ClientHandshake, Initiator};
pub use keytab::KeytabPathAndPrincipal;
pub use names::{NameRules, Principal, default_realm};

/// The longest token. A ticket of Active Directory names all groups of its user, in at most 64 KiB.
pub const TOKEN_BYTES_MAX: usize = 96 << 10;

/// A bit for each security layer, then the longest message in three bytes: no layer, and so no messages (RFC 4752 §3.3).
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// What follows the layers in an offer or a choice, if "no layer" is among them.
fn behind_layers(message: &[u8]) -> Result<&[u8], Fault> {
    match message.split_first_chunk::<4>() {
        Some((layers, rest)) if layers[0] & NO_LAYER[0] != 0 => Ok(rest),
        _ => Err(Fault::Said("it wants a security layer, and ZooKeeper has none: its quality of protection should be auth")),
    }
}
