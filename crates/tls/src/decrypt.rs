//! Password-based decryption: PBES2 (RFC 8018 §6.2), as openssl and Java's keytool write it today, and what PKCS #12 had before (RFC 7292,
//! appendices B and C).
//!
//! ```text
//!   password, salt, number of rounds ──▶ key ──▶ a block cipher, chained (CBC)
//! ```

use super::der::{DerReader, INTEGER, OCTET_STRING, OID, SEQUENCE};
use aes::{Aes128, Aes192, Aes256};
use cbc::Decryptor;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use des::TdesEde3;
use rc2::Rc2;
use ring::digest::{Algorithm, Context, SHA1_FOR_LEGACY_USE_ONLY};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA1, PBKDF2_HMAC_SHA256, PBKDF2_HMAC_SHA384, PBKDF2_HMAC_SHA512};
use std::num::NonZeroU32;

/// As many as Java takes. More would hold up the start for minutes.
const MOST_ROUNDS: u32 = 5_000_000;

/// 1.2.840.113549.1.5.13 and .12
const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 13];
const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 12];
/// 1.2.840.113549.2: the next number names a digest.
const HMAC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2];
/// 2.16.840.1.101.3.4.1: the next number names a kind of AES.
const AES: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1];
/// 1.2.840.113549.3.7
const TRIPLE_DES: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 3, 7];
/// 1.2.840.113549.1.12.1: the next number names a cipher.
const PKCS12: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1];

/// Why decryption failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DecryptError {
    Damaged,
    WrongPassword,
    /// It is encrypted in a way that is not built.
    Unknown,
}

/// The purpose of a derived key (RFC 7292, appendix B.3).
#[derive(Clone, Copy)]
pub(crate) enum KeyPurpose {
    Encryption = 1,
    Vector = 2,
    Integrity = 3,
}

/// Opens what was encrypted as `how` says, an AlgorithmIdentifier without its tag.
pub(crate) fn open(mut how: DerReader<'_>, sealed: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let kind = how.take(OID).ok_or(DecryptError::Damaged)?.contents;
    let mut parameters = how.within(SEQUENCE).ok_or(DecryptError::Unknown)?;
    if kind == PBES2 {
        return open_new(parameters, sealed, password);
    }
    let Some([cipher]) = kind.strip_prefix(PKCS12) else { return Err(DecryptError::Unknown) };
    let (salt, rounds) = salt_and_rounds(&mut parameters)?;
    let derive = |purpose, length| derive(&SHA1_FOR_LEGACY_USE_ONLY, purpose, password, salt, rounds, length);
    let vector = derive(KeyPurpose::Vector, 8);
    match cipher {
        3 => decrypt::<TdesEde3>(&derive(KeyPurpose::Encryption, 24), &vector, sealed),
        5 => decrypt::<Rc2>(&derive(KeyPurpose::Encryption, 16), &vector, sealed),
        6 => decrypt::<Rc2>(&derive(KeyPurpose::Encryption, 5), &vector, sealed),
        _ => Err(DecryptError::Unknown),
    }
}

fn open_new(mut parameters: DerReader<'_>, sealed: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let mut function = parameters.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
    let mut cipher = parameters.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
    if function.take(OID).ok_or(DecryptError::Damaged)?.contents != PBKDF2 {
        return Err(DecryptError::Unknown);
    }
    let mut function = function.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
    let (salt, rounds) = salt_and_rounds(&mut function)?;
    function.take(INTEGER); // the key's length, which the cipher says, too
    let digest = match function.within(SEQUENCE).and_then(|mut digest| digest.take(OID)) {
        // What is meant where nothing stands (appendix A.2).
        None => PBKDF2_HMAC_SHA1,
        Some(named) => match named.contents.strip_prefix(HMAC) {
            Some([7]) => PBKDF2_HMAC_SHA1,
            Some([9]) => PBKDF2_HMAC_SHA256,
            Some([10]) => PBKDF2_HMAC_SHA384,
            Some([11]) => PBKDF2_HMAC_SHA512,
            _ => return Err(DecryptError::Unknown),
        },
    };
    let kind = cipher.take(OID).ok_or(DecryptError::Damaged)?.contents;
    let vector = cipher.take(OCTET_STRING).ok_or(DecryptError::Unknown)?.contents;
    let key = |length: usize| {
        let mut key = vec![0; length];
        pbkdf2::derive(digest, rounds, salt, password.as_bytes(), &mut key);
        key
    };
    match kind.strip_prefix(AES) {
        Some([2]) => decrypt::<Aes128>(&key(16), vector, sealed),
        Some([22]) => decrypt::<Aes192>(&key(24), vector, sealed),
        Some([42]) => decrypt::<Aes256>(&key(32), vector, sealed),
        _ if kind == TRIPLE_DES => decrypt::<TdesEde3>(&key(24), vector, sealed),
        _ => Err(DecryptError::Unknown),
    }
}

fn salt_and_rounds<'a>(parameters: &mut DerReader<'a>) -> Result<(&'a [u8], NonZeroU32), DecryptError> {
    let salt = parameters.take(OCTET_STRING).ok_or(DecryptError::Damaged)?.contents;
    Ok((salt, rounds(parameters.take(INTEGER).ok_or(DecryptError::Damaged)?.contents)?))
}

/// How often something is done, as DER has it.
pub(crate) fn rounds(digits: &[u8]) -> Result<NonZeroU32, DecryptError> {
    let number = digits.iter().try_fold(0_u32, |number, digit| number.checked_mul(256)?.checked_add(u32::from(*digit)));
    number.and_then(NonZeroU32::new).filter(|rounds| rounds.get() <= MOST_ROUNDS).ok_or(DecryptError::Damaged)
}

fn decrypt<C: KeyInit + BlockCipherDecrypt>(key: &[u8], vector: &[u8], sealed: &[u8]) -> Result<Vec<u8>, DecryptError> {
    let cipher = Decryptor::<C>::new_from_slices(key, vector).map_err(|_| DecryptError::Damaged)?;
    // A wrong password gives invalid padding, except in one case in 256. The caller detects that case when it parses the plaintext.
    cipher.decrypt_padded_vec::<Pkcs7>(sealed).map_err(|_| DecryptError::WrongPassword)
}

/// Makes a key in the way of PKCS #12 (RFC 7292, appendix B.2).
pub(crate) fn derive(
    digest: &'static Algorithm,
    purpose: KeyPurpose,
    password: &str,
    salt: &[u8],
    rounds: NonZeroU32,
    length: usize,
) -> Vec<u8> {
    let block = digest.block_len();
    let filled = |bytes: &[u8]| -> Vec<u8> { bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block)).collect() };
    // UTF-16 with a zero at its end (B.1).
    let password: Vec<u8> = password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
    let mut input = [filled(salt), filled(&password)].concat();
    let first = vec![purpose as u8; block];
    let mut key = Vec::new();
    while key.len() < length {
        let mut piece = hash(digest, &[&first, &input]);
        for _ in 1..rounds.get() {
            piece = hash(digest, &[&piece]);
        }
        key.extend_from_slice(&piece);
        // Each block of the input grows by the piece and one, as numbers.
        let added: Vec<u8> = piece.iter().copied().cycle().take(block).collect();
        for block in input.chunks_mut(block) {
            let mut carry = 1;
            for (digit, added) in block.iter_mut().zip(&added).rev() {
                let sum = u16::from(*digit) + u16::from(*added) + carry;
                let [high, low] = sum.to_be_bytes();
                (*digit, carry) = (low, u16::from(high));
            }
        }
    }
    key.truncate(length);
    key
}

fn hash(digest: &'static Algorithm, parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Context::new(digest);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().to_vec()
}
