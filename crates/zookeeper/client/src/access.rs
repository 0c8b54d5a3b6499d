//! Parses ACLs in command-line syntax: comma-separated `scheme:id:cdrwa` entries (Java:
//! `AclParser`).

use anyhow::{Result, anyhow};
use znodes::{Acl, Id, Permissions};

/// Permission letters in display order.
const PERMISSIONS: [(char, Permissions); 5] = [
    ('c', Permissions::CREATE),
    ('d', Permissions::DELETE),
    ('r', Permissions::READ),
    ('w', Permissions::WRITE),
    ('a', Permissions::ADMIN),
];

pub(super) fn parse(text: &str) -> Result<Vec<Acl>> {
    let parse_entry = |entry: &str| {
        let (scheme, rest) = entry.split_once(':')?;
        let (id, letters) = rest.rsplit_once(':')?;
        let bit =
            |letter| PERMISSIONS.iter().find(|(known, _)| *known == letter).map(|(_, bit)| bit.0);
        let bits = letters.chars().map(bit).collect::<Option<Vec<i32>>>()?;
        let permissions = Permissions(bits.into_iter().fold(0, |all, bit| all | bit));
        Some(Acl { permissions, id: Id { scheme: scheme.to_owned(), id: id.to_owned() } })
    };
    let mut list = Vec::new();
    let mut begin = 0;
    for end in text.match_indices(',').map(|(at, _)| at).chain([text.len()]) {
        // A comma may belong to an id, as in x509:CN=app,O=example:r. (Java ends the entry there.)
        if let Some(acl) = parse_entry(&text[begin..end]) {
            list.push(acl);
            begin = end + 1;
        }
    }
    match text.get(begin..) {
        None => Ok(list),
        Some(rest) => {
            Err(anyhow!("{rest} does not have the form scheme:id:perm, such as world:anyone:cdrwa"))
        }
    }
}

pub(super) fn letters(permissions: Permissions) -> String {
    PERMISSIONS
        .iter()
        .filter(|(_, bit)| permissions.any_of(*bit))
        .map(|(letter, _)| letter)
        .collect()
}

/// Formats an ACL entry in command-line syntax.
pub fn entry(acl: &Acl) -> String {
    format!("{}:{}:{}", acl.id.scheme, acl.id.id, letters(acl.permissions))
}

/// A client that may read a node but not administer it sees `digest:user:x` in place of the hash
/// (Java: `FinalRequestProcessor`).
pub fn hides_hashes(list: &[Acl]) -> bool {
    list.iter().any(|acl| acl.id.scheme == "digest" && acl.id.id.ends_with(":x"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_command_line_syntax() {
        let text = "digest:super:x=:ra,world:anyone:r";
        let list = parse(text).expect("valid ACL");
        assert_eq!((list[0].id.id.as_str(), list[0].permissions), ("super:x=", Permissions(17)));
        assert_eq!(list[1].permissions, Permissions::READ);
        assert_eq!(
            list.iter().map(entry).collect::<Vec<_>>(),
            ["digest:super:x=:ra", "world:anyone:r"]
        );
        assert_eq!(parse("world:anyone:rrr").expect("valid ACL")[0].permissions, Permissions::READ);
        let with_comma = parse("x509:CN=app,O=example:r,ip:10.0.0.0/8:w").expect("valid ACL");
        assert_eq!(
            with_comma.iter().map(|acl| acl.id.id.as_str()).collect::<Vec<_>>(),
            ["CN=app,O=example", "10.0.0.0/8"]
        );
        for invalid in
            ["", "world:anyone", "world:anyone:xyz", "world:anyone:r,", "world:anyone:r,ip:1"]
        {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
