//! Parses the principals in a keytab's entries.

use std::collections::BTreeSet;

/// Returns the principals in a keytab, or `None` if the format is invalid. Like the library, stops at a truncated entry.
pub(super) fn principals(bytes: &[u8]) -> Option<BTreeSet<String>> {
    let mut rest = bytes.strip_prefix(&[5, 2])?;
    let mut principals = BTreeSet::new();
    while let Some((length, entries)) = rest.split_first_chunk() {
        let length = i32::from_be_bytes(*length);
        let Some((entry, tail)) = entries.split_at_checked(length.unsigned_abs() as usize).filter(|_| length != 0) else {
            break;
        };
        if length > 0 {
            principals.extend(principal(entry));
        }
        rest = tail;
    }
    Some(principals)
}

fn principal(entry: &[u8]) -> Option<String> {
    let (count, mut rest) = entry.split_first_chunk()?;
    let mut text = || {
        let (length, after_length) = rest.split_first_chunk()?;
        let (text, tail) = after_length.split_at_checked(u16::from_be_bytes(*length).into())?;
        rest = tail;
        Some(String::from_utf8_lossy(text))
    };
    let realm = text()?;
    let parts: Option<Vec<_>> = (0..u16::from_be_bytes(*count)).map(|_| text()).collect();
    Some(format!("{}@{realm}", parts?.join("/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_keytab_yields_complete_entries() {
        let service = b"\0\0\0\x0f\0\x02\0\x01R\0\x02zk\0\x01hkey";
        let removed = b"\xff\xff\xff\xf8\0\x01\0\x01R\0\x01x";
        let user = b"\0\0\0\x0a\0\x01\0\x01R\0\x03bob";
        let file = [&[5, 2][..], service, removed, service, user].concat();
        let read = |bytes: &[u8]| principals(bytes).map(|names| Vec::from_iter(names).join(" "));
        assert_eq!(read(&file).as_deref(), Some("bob@R zk/h@R"));
        for end in 2..file.len() {
            assert_eq!(read(&file[..end]).as_deref(), Some(if end < 2 + service.len() { "" } else { "zk/h@R" }));
        }
        assert_eq!(read(b"a text"), None);
    }
}
