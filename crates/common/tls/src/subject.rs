//! The subject of a peer's certificate in Java's notation, which ZooKeeper's `x509` ACLs contain.

use super::certificate::Certificate;
use x509_parser::asn1_rs::{BmpString, Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, X509Name};

/// A peer's certificate that passed verification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerifiedPeerCertificate(pub(crate) Certificate);

/// The attribute type keywords of RFC 2253 §2.3, as used by Java's `X500Principal`.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.6", "C"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

impl VerifiedPeerCertificate {
    /// The certificate's subject, as Java writes it: `CN=alice,OU=staff,O=example`.
    pub fn subject(&self) -> String {
        distinguished_name(self.0.fields().subject())
    }

    /// The certificate's issuer, in the same notation.
    pub fn issuer(&self) -> String {
        distinguished_name(self.0.fields().issuer())
    }

    /// The end of the certificate's validity: `2027-01-31T12:00:00Z`.
    pub fn expires(&self) -> String {
        let time = self.0.fields().validity().not_after.to_datetime();
        let (hour, minute, second) = time.to_hms();
        format!("{}T{hour:02}:{minute:02}:{second:02}Z", time.date())
    }
}

pub(crate) fn distinguished_name(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> =
        name.iter().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

/// Formats one attribute, such as `CN=alice`.
fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let id = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let text = match value.tag() {
        Tag::Utf8String => str::from_utf8(value.data).ok().map(str::to_owned),
        Tag::BmpString => BmpString::try_from(value.clone()).ok().map(|text| text.string()),
        Tag::NumericString | Tag::PrintableString | Tag::TeletexString | Tag::Ia5String => {
            Some(value.data.iter().map(|&byte| char::from(byte)).collect())
        }
        _ => None,
    };
    match (KEYWORDS.iter().find(|(known, _)| *known == id).map(|(_, keyword)| *keyword), text) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
        // Any other value is written as its encoding (§2.4).
        (keyword, _) => {
            let hex: Vec<String> =
                value.to_der_vec().iter().flatten().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{}", keyword.unwrap_or(&id), hex.concat())
        }
    }
}

/// Escapes the characters that are special in distinguished names.
fn escape(text: &str) -> String {
    let inner = text.trim_matches(' ');
    let start = text.len() - text.trim_start_matches(' ').len();
    let end = if inner.is_empty() { 0 } else { text.len() - text.trim_end_matches(' ').len() };
    let mut output = "\\ ".repeat(start);
    for character in inner.chars() {
        if ",=+<>#;\"\\".contains(character) {
            output.push('\\');
        }
        output.push(character);
    }
    output + &"\\ ".repeat(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use x509_parser::asn1_rs::Any;

    #[test]
    fn formats_names_like_java() {
        for (id, tag, value, expected) in [
            ("2.5.4.3", Tag::Utf8String, "alice", "CN=alice"),
            ("2.5.4.3", Tag::BmpString, "\0a\0b", "CN=ab"),
            ("2.5.4.10", Tag::Utf8String, " A, B + C ", "O=\\ A\\, B \\+ C\\ "),
            ("1.2.840.113549.1.9.1", Tag::Ia5String, "a@b", "1.2.840.113549.1.9.1=#1603614062"),
        ] {
            let value = Any::from_tag_and_data(tag, value.as_bytes());
            assert_eq!(
                attribute(&AttributeTypeAndValue::new(id.parse().unwrap(), value)),
                expected
            );
        }
    }
}
