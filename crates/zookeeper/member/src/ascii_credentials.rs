//! Accepts non-ASCII `digest` credentials for the ACLs that a Java server with the ASCII charset
//! has created.
//!
//! Such a server decodes each non-ASCII byte as U+FFFD before it hashes the credentials
//! (`DigestAuthenticationProvider`). A client therefore gets that identity too, as an *alias*.
//! Anyone who knows the ASCII characters of the password can claim it, on Java in any locale as
//! well. So an alias matches existing ACLs, but becomes part of a new one only with
//! [`Charset::Ascii`].

use crate::Settings;
use crate::connection::Connection;
use alloc::string::String;
use alloc::vec::Vec;
use znodes::{Charset, ClientWriteRequest, Id};

/// Upper bound of the bytes that forwarding adds to a client's frame.
const FORWARD_OVERHEAD_BYTES: usize = 64;

/// The aliases for an auth packet with valid credentials.
pub(crate) fn aliases(settings: &Settings, scheme: &str, credentials: &[u8]) -> Vec<Id> {
    if scheme != "digest" || credentials.is_ascii() {
        return Vec::new();
    }

    let decode =
        |&byte: &u8| if byte.is_ascii() { char::from(byte) } else { char::REPLACEMENT_CHARACTER };
    let decoded: String = credentials.iter().map(decode).collect();
    settings.tree.digest_ids(settings.logins.digest_algorithm.digest(&decoded))
}

impl Connection {
    /// Adds an alias, unless the client has that identity already.
    pub(crate) fn add_alias(&mut self, id: Id) {
        if !self.ids.contains(&id) {
            self.aliases.insert(id.clone());
            self.ids.push(id);
        }
    }

    pub(crate) fn ids_without_aliases(&self) -> impl Iterator<Item = &Id> {
        self.ids.iter().filter(|id| !self.aliases.contains(id))
    }

    /// Keeps the aliases out of the ACLs that `request` sets. The leader may be Java, and cannot
    /// recognize them. Returns the number of bytes that this adds to the request.
    pub(crate) fn exclude_aliases(
        &self,
        settings: &Settings,
        request: &mut ClientWriteRequest,
        frame_bytes: usize,
    ) -> usize {
        if self.aliases.is_empty() || settings.tree.charset == Charset::Ascii {
            return 0;
        }

        let ids: Vec<Id> = self.ids_without_aliases().cloned().collect();
        let bytes_max =
            settings.tree.txn_bytes_max.saturating_sub(frame_bytes + FORWARD_OVERHEAD_BYTES);
        settings.tree.expand_auth(&mut request.op, &ids, bytes_max).unwrap_or_else(|| {
            // The leader expands the remaining entries, and rejects the write if it is too large.
            request.ids = ids;
            bytes_max
        })
    }
}
