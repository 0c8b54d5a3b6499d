//! Parses a keytab's entries.

const FILE_HEADER: [u8; 2] = [5, 2];

/// One key.
pub(super) struct Entry<'a> {
    pub(super) principal: String,
    /// The number of the encryption type (RFC 3961 §8).
    pub(super) key_type: Option<u16>,
    bytes: &'a [u8],
}

/// Returns the entries of a keytab, or `None` if the format is invalid. Like the library, stops at
/// a truncated entry.
pub(super) fn parse(bytes: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut rest = bytes.strip_prefix(&FILE_HEADER)?;
    let mut found = Vec::new();
    while let Some((length, entries)) = rest.split_first_chunk() {
        let length = i32::from_be_bytes(*length);
        if length == 0 {
            break;
        }
        let Some((entry, tail)) = entries.split_at_checked(length.unsigned_abs() as usize) else {
            break;
        };
        if length > 0 {
            found.extend(parse_entry(entry));
        }
        rest = tail;
    }
    Some(found)
}

/// Returns a keytab with these entries.
pub(super) fn encode<'a>(entries: impl Iterator<Item = Entry<'a>>) -> Vec<u8> {
    let encode =
        |entry: Entry<'_>| [&(entry.bytes.len() as u32).to_be_bytes(), entry.bytes].concat();
    FILE_HEADER.into_iter().chain(entries.flat_map(encode)).collect()
}

fn parse_entry(bytes: &[u8]) -> Option<Entry<'_>> {
    /// The name type, the time and the key's version.
    const BYTES_BEFORE_KEY: usize = 9;
    let (count, mut rest) = bytes.split_first_chunk()?;
    let mut text = || {
        let (length, after_length) = rest.split_first_chunk()?;
        let (text, tail) = after_length.split_at_checked(u16::from_be_bytes(*length).into())?;
        rest = tail;
        Some(String::from_utf8_lossy(text))
    };
    let realm = text()?;
    let parts: Option<Vec<_>> = (0..u16::from_be_bytes(*count)).map(|_| text()).collect();
    let key_type = rest
        .get(BYTES_BEFORE_KEY..)
        .and_then(<[u8]>::first_chunk)
        .map(|number| u16::from_be_bytes(*number));
    Some(Entry { principal: format!("{}@{realm}", parts?.join("/")), key_type, bytes })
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
        let read = |bytes: &[u8]| {
            let names = parse(bytes)?
                .into_iter()
                .map(|entry| entry.principal)
                .collect::<std::collections::BTreeSet<_>>();
            Some(Vec::from_iter(names).join(" "))
        };
        assert_eq!(read(&file).as_deref(), Some("bob@R zk/h@R"));
        for end in 2..file.len() {
            assert_eq!(
                read(&file[..end]).as_deref(),
                Some(if end < 2 + service.len() { "" } else { "zk/h@R" })
            );
        }
        assert_eq!(read(b"a text"), None);
    }
}
