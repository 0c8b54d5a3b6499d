//! Parses PEM files with OpenSSL, tolerating different encodings and line endings.

use super::certificate::Certificate;
use super::iterations::{self, TooManyIterations};
use super::pkcs12::load_legacy_ciphers;
use openssl::error::ErrorStack;
use openssl::pkey::{PKey, Private, Public};
use openssl::rsa::Rsa;
use openssl::x509::{X509, X509Crl};

/// Why a PEM file cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PemError {
    #[error("invalid PEM (file is truncated: missing -----END …----- line); expected {expected}")]
    Truncated { expected: &'static str },
    #[error(
        "invalid PEM (invalid base64 or corrupt data between BEGIN and END); expected {expected}"
    )]
    Syntax { expected: &'static str },
    #[error("no certificate found; expected PEM with a -----BEGIN CERTIFICATE----- line")]
    NoCertificate,
    #[error("certificate {number} is corrupt")]
    CorruptCertificate { number: usize },
    #[error("no private key found; expected PEM with a -----BEGIN PRIVATE KEY----- line")]
    NoKey,
    #[error(
        "private key is encrypted, but no password is configured; decrypt it: openssl pkey -in \
         FILE -out NEW"
    )]
    NoPassword,
    #[error("wrong password, or corrupt private key")]
    WrongPassword,
    #[error(transparent)]
    Iterations(#[from] TooManyIterations),
}

/// Removes byte order marks, UTF-16 padding, indentation and blank lines. PEM itself is ASCII.
///
/// A decoder would not do: a chain is often concatenated from files that each have their own mark
/// and encoding.
fn normalize(file: &[u8]) -> String {
    let ascii: String = file
        .iter()
        .filter(|byte| (1..0x80).contains(*byte))
        .map(|byte| char::from(*byte))
        .collect();
    let lines = ascii.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
    // A blank line ends the headers of a key in the traditional format.
    lines
        .flat_map(|line| [line, if line.starts_with("DEK-Info:") { "\n\n" } else { "\n" }])
        .collect()
}

fn syntax_error(text: &str, expected: &'static str) -> PemError {
    if text.matches("-----BEGIN ").count() > text.matches("-----END ").count() {
        PemError::Truncated { expected }
    } else {
        PemError::Syntax { expected }
    }
}

/// Returns all certificates in file order. Fails if there are none.
pub(crate) fn certificates(file: &[u8]) -> Result<Vec<Certificate>, PemError> {
    let text = normalize(file);
    let found =
        X509::stack_from_pem(text.as_bytes()).map_err(|_| syntax_error(&text, "certificates"))?;
    if found.is_empty() {
        return Err(PemError::NoCertificate);
    }
    (1..)
        .zip(found)
        .map(|(number, x509)| Certificate::new(x509).ok_or(PemError::CorruptCertificate { number }))
        .collect()
}

/// Returns each certificate as a PEM text of its own, without parsing it.
pub(crate) fn certificate_blocks(file: &[u8]) -> Vec<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    normalize(file)
        .split(BEGIN)
        .skip(1)
        .filter_map(|rest| Some(format!("{BEGIN}{}{END}\n", rest.split_once(END)?.0)))
        .collect()
}

pub(crate) fn revocation_lists(file: &[u8]) -> Result<Vec<X509Crl>, ErrorStack> {
    let text = normalize(file);
    text.match_indices("-----BEGIN X509 CRL-----")
        .map(|(start, _)| X509Crl::from_pem(&text.as_bytes()[start..]))
        .collect()
}

/// The first private key. OpenSSL never prompts for the password.
pub(crate) fn private_key(file: &[u8], password: &str) -> Result<PKey<Private>, PemError> {
    let text = normalize(file);
    let is_encrypted =
        text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED");
    if is_encrypted && password.is_empty() {
        return Err(PemError::NoPassword);
    }
    if is_encrypted {
        load_legacy_ciphers();
        check_iterations(&text)?;
    }
    let password_callback = |buffer: &mut [u8]| {
        let length = password.len().min(buffer.len());
        buffer[..length].copy_from_slice(&password.as_bytes()[..length]);
        Ok(length)
    };
    PKey::private_key_from_pem_callback(text.as_bytes(), password_callback).map_err(|_| {
        if is_encrypted {
            PemError::WrongPassword
        } else if text.contains("PRIVATE KEY-----") {
            syntax_error(&text, "a private key")
        } else {
            PemError::NoKey
        }
    })
}

fn check_iterations(text: &str) -> Result<(), TooManyIterations> {
    text.split("-----BEGIN ENCRYPTED PRIVATE KEY-----").skip(1).try_for_each(|block| {
        let base64 = block.split_once('-').map_or(block, |(base64, _)| base64);
        let der = openssl::base64::decode_block(&base64.replace(char::is_whitespace, ""));
        iterations::check_algorithms(&der.unwrap_or_default())
    })
}

/// The public key in a PEM file, or that of its certificate.
pub(crate) fn public_key(file: &[u8]) -> Option<PKey<Public>> {
    let text = normalize(file);
    let block = |label: &str| {
        text.find(&format!("-----BEGIN {label}-----")).map(|start| &text.as_bytes()[start..])
    };
    let key = match (block("PUBLIC KEY"), block("RSA PUBLIC KEY")) {
        (Some(block), _) => PKey::public_key_from_pem_passphrase(block, b""),
        (None, Some(block)) => Rsa::public_key_from_pem_pkcs1(block).and_then(PKey::from_rsa),
        (None, None) => {
            X509::from_pem(block("CERTIFICATE")?).and_then(|certificate| certificate.public_key())
        }
    };
    key.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Issuer;
    use std::time::Duration;

    #[test]
    fn ignores_encoding_and_line_endings() {
        let issued = Issuer::new("ca", Duration::from_secs(60)).unwrap().issued;
        let text = issued.certificate + &issued.key;
        let read = |file: &[u8]| {
            let private = private_key(file, "").unwrap().private_key_to_pkcs8().unwrap();
            (
                certificates(file).unwrap(),
                private,
                public_key(file).unwrap().public_key_to_der().unwrap(),
            )
        };
        let with_bom = format!("\u{feff}{text}");
        let utf16 = [u16::to_le_bytes, u16::to_be_bytes]
            .map(|unit| with_bom.encode_utf16().flat_map(unit).collect());
        let endings = ["\r\n", "\r", " \n", "\n  ", "\n\n"]
            .map(|ending| text.replace('\n', ending).into_bytes());
        for saved in utf16
            .into_iter()
            .chain(endings)
            .chain([with_bom.clone().into_bytes(), text.trim_end().into()])
        {
            assert_eq!(read(&saved), read(text.as_bytes()));
        }
    }
}
