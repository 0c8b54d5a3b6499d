//! The certificate that a peer presented, for code that identifies users by it.

use super::certificate::Certificate;
use super::der::{DerReader, OID, SET};
use std::fmt::Write;
use std::net::IpAddr;

/// A peer's certificate that passed verification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerifiedPeerCertificate(pub(crate) Vec<u8>);

/// The parts of a name that RFC 2253 has words for (§2.3), as Java's `X500Principal` takes them.
const WORDS: [(&[u8], &str); 9] = [
    (&[0x55, 4, 3], "CN"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25], "DC"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1], "UID"),
];

/// Strings in ASN.1: UTF8String, NumericString, PrintableString, TeletexString, IA5String.
const UTF8: u8 = 0x0c;
const PLAIN: [u8; 4] = [0x12, 0x13, 0x14, 0x16];
/// BMPString.
const WIDE: u8 = 0x1e;

impl VerifiedPeerCertificate {
    /// The certificate's subject, as Java writes it: `CN=alice,OU=staff,O=example`.
    pub fn subject(&self) -> String {
        let Some(certificate) = Certificate::parse(&self.0) else { return String::new() };
        let mut parts: Vec<String> = DerReader(certificate.subject)
            .rest()
            .filter(|part| part.tag == SET)
            .map(|part| {
                let several: Vec<String> = DerReader(part.contents).rest().filter_map(|part| attribute(part.contents)).collect();
                several.join("+")
            })
            .collect();
        parts.reverse();
        parts.join(",")
    }

    /// Whether it is for this host, which is a name or an address. If it names no hosts, its common name counts.
    pub fn is_for(&self, host: &str) -> bool {
        let Some(certificate) = Certificate::parse(&self.0) else { return false };
        let (names, addresses) = certificate.hosts();
        if let Ok(address) = host.parse::<IpAddr>() {
            return addresses.contains(&address.to_canonical());
        }
        if names.is_empty() && addresses.is_empty() {
            return certificate.common_name().is_some_and(|name| covers(&name, host));
        }
        names.iter().any(|name| covers(name, host))
    }
}

/// Whether a name, the first part of which may be `*`, is this host's.
fn covers(name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    match name.strip_prefix("*.") {
        Some(rest) => host.split_once('.').is_some_and(|(_, domain)| domain.eq_ignore_ascii_case(rest)),
        None => name.eq_ignore_ascii_case(host),
    }
}

/// `CN=alice`.
fn attribute(part: &[u8]) -> Option<String> {
    let mut part = DerReader(part);
    let kind = part.take(OID)?.contents;
    let value = part.next()?;
    let text = match value.tag {
        UTF8 => std::str::from_utf8(value.contents).ok().map(str::to_owned),
        WIDE => String::from_utf16(
            &value.contents.chunks_exact(2).map(|two| u16::from_be_bytes([two[0], two[1]])).collect::<Vec<_>>(),
        )
        .ok(),
        tag if PLAIN.contains(&tag) => Some(value.contents.iter().map(|&byte| char::from(byte)).collect()),
        _ => None,
    };
    let word = WORDS.iter().find(|(id, _)| *id == kind).map(|(_, word)| *word);
    Some(match (word, text) {
        (Some(word), Some(text)) => format!("{word}={}", escaped(&text)),
        // What has no word is written as it is encoded (§2.4).
        (word, _) => {
            let mut written = format!("{}=#", word.map_or_else(|| dotted(kind), str::to_owned));
            value.whole.iter().for_each(|byte| write!(written, "{byte:02x}").expect("strings take all"));
            written
        }
    })
}

/// With a backslash before what has a meaning in names.
fn escaped(text: &str) -> String {
    let inner = text.trim_matches(' ');
    let start = text.len() - text.trim_start_matches(' ').len();
    let end = if inner.is_empty() { 0 } else { text.len() - text.trim_end_matches(' ').len() };
    let mut written = "\\ ".repeat(start);
    for letter in inner.chars() {
        if ",=+<>#;\"\\".contains(letter) {
            written.push('\\');
        }
        written.push(letter);
    }
    written + &"\\ ".repeat(end)
}

/// 1.2.840.113549.1.9.1
fn dotted(id: &[u8]) -> String {
    let mut numbers = Vec::new();
    let mut number: u64 = 0;
    for byte in id {
        number = number << 7 | u64::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            numbers.push(std::mem::take(&mut number));
        }
    }
    let Some((first, rest)) = numbers.split_first() else { return String::new() };
    let top = (first / 40).min(2);
    let all = [top, first - 40 * top].into_iter().chain(rest.iter().copied());
    all.map(|number| number.to_string()).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests {
    use super::super::der::{element, group};
    use super::*;

    #[test]
    fn names_are_written_as_java_writes_them() {
        let part = |id: &[u8], tag, text: &str| group(0x30, &[element(OID, id), element(tag, text.as_bytes())]);
        let name = |id, text| attribute(&part(id, UTF8, text)[2..]);
        assert_eq!(name(&[0x55, 4, 3], "alice").as_deref(), Some("CN=alice"));
        assert_eq!(name(&[0x55, 4, 10], " A, B + C ").as_deref(), Some("O=\\ A\\, B \\+ C\\ "));
        let mail = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];
        assert_eq!(attribute(&part(&mail, 0x16, "a@b")[2..]).as_deref(), Some("1.2.840.113549.1.9.1=#1603614062"));
    }

    #[test]
    fn a_star_stands_for_one_part() {
        assert!(covers("*.example.org", "zk1.Example.org") && covers("zk1", "ZK1"));
        assert!(!covers("*.example.org", "a.b.example.org") && !covers("*.example.org", "example.org"));
    }
}
