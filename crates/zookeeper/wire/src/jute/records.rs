//! Records that occur in more than one protocol.

use super::{Reader, Writer};
use crate::Malformed;
use znodes::{Acl, Id, Permissions, Stat};

impl Reader<'_> {
    /// Reads an identity: a scheme and an id.
    pub fn id(&mut self) -> Result<Id, Malformed> {
        Ok(Id { scheme: self.required_string("a scheme")?, id: self.string_or_empty()? })
    }

    /// Reads a list of identities. Null is treated as empty.
    pub fn ids(&mut self) -> Result<Vec<Id>, Malformed> {
        Ok(self.vector(Reader::id)?.unwrap_or_default())
    }

    /// Reads an ACL. Null is treated as empty.
    pub fn acl(&mut self) -> Result<Vec<Acl>, Malformed> {
        let entry = |reader: &mut Self| {
            Ok(Acl { permissions: Permissions(reader.int()?), id: reader.id()? })
        };
        Ok(self.vector(entry)?.unwrap_or_default())
    }

    /// Reads a Stat.
    pub fn stat(&mut self) -> Result<Stat, Malformed> {
        Ok(Stat {
            czxid: self.long()?,
            mzxid: self.long()?,
            ctime: self.long()?,
            mtime: self.long()?,
            version: self.int()?,
            cversion: self.int()?,
            aversion: self.int()?,
            ephemeral_owner: self.long()?,
            data_length: self.int()?,
            num_children: self.int()?,
            pzxid: self.long()?,
        })
    }
}

impl Writer {
    /// Writes a list of identities. Never writes null, which Java does not expect.
    pub fn ids(&mut self, ids: &[Id]) {
        self.vector(ids, |writer, id| writer.id(id));
    }

    /// Writes an ACL.
    pub fn acl(&mut self, acl: &[Acl]) {
        self.vector(acl, |writer, entry| {
            writer.int(entry.permissions.0);
            writer.id(&entry.id);
        });
    }

    /// Writes a Stat.
    pub fn stat(&mut self, stat: &Stat) {
        // Nearly every reply has a Stat, so append it with a single copy.
        let mut bytes = [0; 68];
        bytes[0..8].copy_from_slice(&stat.czxid.to_be_bytes());
        bytes[8..16].copy_from_slice(&stat.mzxid.to_be_bytes());
        bytes[16..24].copy_from_slice(&stat.ctime.to_be_bytes());
        bytes[24..32].copy_from_slice(&stat.mtime.to_be_bytes());
        bytes[32..36].copy_from_slice(&stat.version.to_be_bytes());
        bytes[36..40].copy_from_slice(&stat.cversion.to_be_bytes());
        bytes[40..44].copy_from_slice(&stat.aversion.to_be_bytes());
        bytes[44..52].copy_from_slice(&stat.ephemeral_owner.to_be_bytes());
        bytes[52..56].copy_from_slice(&stat.data_length.to_be_bytes());
        bytes[56..60].copy_from_slice(&stat.num_children.to_be_bytes());
        bytes[60..68].copy_from_slice(&stat.pzxid.to_be_bytes());
        self.raw(&bytes);
    }

    fn id(&mut self, id: &Id) {
        self.string(&id.scheme);
        self.string(&id.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::{BufMut, BytesMut};

    #[test]
    fn null_id_decodes_as_empty() {
        // kazoo's CREATOR_ALL_ACL: one entry with all permissions, scheme "auth" and a null id.
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[0, 0, 0, 1, 0, 0, 0, 31, 0, 0, 0, 4]);
        bytes.put_slice(b"auth\xff\xff\xff\xff");
        let id = Id { scheme: "auth".to_owned(), id: String::new() };
        let acl = Reader::new(&bytes.freeze(), 1 << 10).acl();
        assert_eq!(acl, Ok(vec![Acl { permissions: Permissions::ALL, id }]));
    }
}
