//! ACLs: identities and their permissions on a node.

use alloc::string::String;

/// An identity in an authentication scheme: `world:anyone`, `ip:127.0.0.1`, `digest:user:hash`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Id {
    /// The scheme.
    pub scheme: String,
    /// The identity within the scheme.
    pub id: String,
}

impl Id {
    /// Whether no ACL restricts this identity.
    pub fn is_superuser(&self) -> bool {
        self.scheme == "super"
    }
}

/// One entry of a node's ACL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Acl {
    /// The granted permissions.
    pub permissions: Permissions,
    /// The identity that they are granted to.
    pub id: Id,
}

/// A set of permissions, as the bit mask used on the wire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Permissions(pub i32);

impl Permissions {
    /// Read data and children.
    pub const READ: Permissions = Permissions(1);
    /// Set data.
    pub const WRITE: Permissions = Permissions(2);
    /// Create children.
    pub const CREATE: Permissions = Permissions(4);
    /// Delete children.
    pub const DELETE: Permissions = Permissions(8);
    /// Set the ACL.
    pub const ADMIN: Permissions = Permissions(16);
    /// All permissions.
    pub const ALL: Permissions = Permissions(31);

    /// Whether the set contains any permission in `wanted`.
    pub fn any_of(self, wanted: Permissions) -> bool {
        self.0 & wanted.0 != 0
    }
}

impl Acl {
    /// Replaces `digest:user:hash` with `digest:user:x`.
    pub fn mask_digest(&mut self) {
        if self.id.scheme == "digest"
            && let Some(colon) = self.id.id.find(':')
        {
            self.id.id.replace_range(colon.., ":x");
        }
    }
}
