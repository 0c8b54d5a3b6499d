//! Kerberos authentication: the SASL GSSAPI mechanism (RFC 4752) without a security layer, as used
//! by ZooKeeper.
//!
//! ```text
//!   Initiator, ClientHandshake                Acceptor, ServerHandshake
//!      ── ticket ──▶
//!      ◀── proof of the service key ──        only with mutual authentication
//!      ── empty token ──▶                     only with mutual authentication
//!      ◀── signed: offered layers ──
//!      ── signed: chosen layer, authzid ──▶
//! ```
//!
//! The MIT Kerberos library handles tickets and keys. It is loaded on first use, so the build needs
//! no headers, and a server without Kerberos needs no library. It reads files, and [`Initiator`]
//! blocks on the KDC, so the server makes all these calls on a separate thread.

mod acceptor;
mod error;
mod initiator;
mod keytab;
#[allow(unsafe_code, reason = "FFI to a C library")]
mod library;
mod memory_file;
mod names;
mod pattern;
mod replay_cache;

pub use acceptor::{Acceptor, Authenticated, HandshakeStep, ServerHandshake};
pub use error::{GssError, KerberosError, RuleError};
pub use initiator::{ClientHandshake, Initiator, Renewal};
pub use keytab::KeytabPathAndPrincipal;
pub use memory_file::{MEMORY_FILE_PREFIX, MemoryFile};
pub use names::{NameRules, Principal, default_realm};

/// Maximum token size. An Active Directory ticket lists all of the user's groups and can reach 64
/// KiB.
pub const TOKEN_BYTES_MAX: usize = 96 << 10;

/// A security layer bitmask and a 3-byte maximum message size: no security layer, hence size 0 (RFC
/// 4752 §3.3).
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Strips the security layer header from an offer or a choice. Fails unless it includes "no
/// security layer".
fn strip_layer_header(message: &[u8]) -> Result<&[u8], KerberosError> {
    match message.split_first_chunk::<4>() {
        Some((layers, rest)) if layers[0] & NO_SECURITY_LAYER[0] != 0 => Ok(rest),
        _ => Err(KerberosError::Protocol(
            "the peer requires a security layer, which ZooKeeper does not support: set its quality \
             of protection to auth",
        )),
    }
}
