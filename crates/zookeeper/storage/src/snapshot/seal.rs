//! The header and the checksums around a snapshot's body.
//!
//! ```text
//!   header  "ZKSN", version i32 = 2, dbid i64 = −1
//!   body
//!   seal    Adler-32 of all preceding bytes i64, string "/"
//!   digest  zxid i64, version i32 = 2, value i64   ┐ absent in files of older servers, or if there is no digest
//!   seal                                           │
//!   zxid    i64: the last processed transaction    │ since 3.9
//!   seal                                           ┘
//! ```
//!
//! The checksum is cumulative over the whole file, including earlier seals (SnapStream.sealStream).
//! Before digest version 2, the value was a string.

use simd_adler32::Adler32;

/// The first bytes of every snapshot.
pub(super) const HEADER: [u8; 16] = *b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff";

pub(super) const DIGEST_BYTES: usize = 20;

/// The supported digest version.
const DIGEST_VERSION: i32 = 2;

const SEAL_BYTES: usize = 13;

/// Maximum size of the data after the body.
pub(super) const TRAILER_BYTES_MAX: usize = 1 << 10;

/// The suffix of every seal, which Java checks for at the end of a file.
pub(super) const SEAL_END: [u8; 5] = *b"\0\0\0\x01/";

/// The checksum of all preceding bytes.
pub(super) struct RunningChecksum(Adler32);

impl RunningChecksum {
    pub(super) fn new() -> RunningChecksum {
        RunningChecksum(Adler32::new())
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    fn seal(&self) -> [u8; SEAL_BYTES] {
        let mut seal = [0; SEAL_BYTES];
        seal[4..8].copy_from_slice(&self.0.finish().to_be_bytes());
        seal[8..].copy_from_slice(&SEAL_END);
        seal
    }

    /// Encodes the trailer. Without a digest it is a single seal, because older servers would parse
    /// any further bytes as a digest.
    pub(super) fn trailer(mut self, digest: Option<&[u8; DIGEST_BYTES]>, zxid: u64) -> Vec<u8> {
        let mut trailer = self.seal().to_vec();
        self.update(&trailer);
        if let Some(digest) = digest {
            for part in [&digest[..], &zxid.to_be_bytes()] {
                self.update(part);
                trailer.extend_from_slice(part);
                let seal = self.seal();
                self.update(&seal);
                trailer.extend_from_slice(&seal);
            }
        }
        trailer
    }

    /// Verifies the trailer and returns its digest, if present and supported.
    ///
    /// # Errors
    ///
    /// Returns the offset within the trailer and a description of the expected field.
    pub(super) fn check(
        mut self,
        trailer: &[u8],
    ) -> Result<Option<[u8; DIGEST_BYTES]>, (u64, &'static str)> {
        let mut rest = self.check_seal(trailer, trailer.len())?;
        let mut digest = None;
        // The optional parts are untagged, but each combination has a distinct length.
        if rest.len() > 8 + SEAL_BYTES {
            let length = digest_length(rest).ok_or((SEAL_BYTES as u64, "a digest"))?;
            let (part, after) = rest.split_at(length);
            digest = parse_digest(part);
            self.update(part);
            rest = self.check_seal(after, trailer.len())?;
        }
        if !rest.is_empty() {
            let offset = (trailer.len() - rest.len()) as u64;
            let (part, after) = rest.split_at_checked(8).ok_or((offset, "the last zxid"))?;
            self.update(part);
            rest = self.check_seal(after, trailer.len())?;
        }
        if rest.is_empty() {
            Ok(digest)
        } else {
            Err(((trailer.len() - rest.len()) as u64, "end of file"))
        }
    }

    fn check_seal<'a>(
        &mut self,
        rest: &'a [u8],
        trailer_len: usize,
    ) -> Result<&'a [u8], (u64, &'static str)> {
        let mismatch = ((trailer_len - rest.len()) as u64, "a matching checksum");
        let (seal, after) = rest.split_at_checked(SEAL_BYTES).ok_or(mismatch)?;
        if seal != self.seal() {
            return Err(mismatch);
        }
        self.update(seal);
        Ok(after)
    }
}

fn digest_length(rest: &[u8]) -> Option<usize> {
    let field = |at: usize| Some(i32::from_be_bytes(rest.get(at..at + 4)?.try_into().ok()?));
    let length = if field(8)? < DIGEST_VERSION {
        16 + usize::try_from(field(12)?.max(0)).ok()?
    } else {
        DIGEST_BYTES
    };
    (length <= rest.len()).then_some(length)
}

/// Returns the digest unless its version is unsupported or it is Java's placeholder (zxid 0).
fn parse_digest(part: &[u8]) -> Option<[u8; DIGEST_BYTES]> {
    let digest: [u8; DIGEST_BYTES] = part.try_into().ok()?;
    let zxid = i64::from_be_bytes(digest[..8].try_into().ok()?);
    (zxid > 0 && digest[8..12] == DIGEST_VERSION.to_be_bytes()).then_some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checksum() -> RunningChecksum {
        let mut checksum = RunningChecksum::new();
        checksum.update(b"head and body");
        checksum
    }

    fn digest(zxid: i64) -> [u8; DIGEST_BYTES] {
        let mut digest = [9; DIGEST_BYTES];
        digest[..8].copy_from_slice(&zxid.to_be_bytes());
        digest[8..12].copy_from_slice(&2i32.to_be_bytes());
        digest
    }

    #[test]
    fn trailer_detects_bit_flips_and_truncation() {
        let trailer = checksum().trailer(Some(&digest(7)), 7);
        assert_eq!(trailer.len(), 13 + 33 + 21);
        assert_eq!(checksum().check(&trailer), Ok(Some(digest(7))));
        for bit in 0..trailer.len() * 8 {
            let mut corrupt = trailer.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert!(checksum().check(&corrupt).is_err(), "bit {bit}");
        }
        for length in 0..trailer.len() {
            // Older servers write shorter trailers, which are also valid.
            assert_eq!(
                checksum().check(&trailer[..length]).is_ok(),
                [13, 46].contains(&length),
                "{length} bytes"
            );
        }
    }

    #[test]
    fn placeholder_digest_is_ignored() {
        let trailer = checksum().trailer(Some(&digest(0)), 7);
        assert_eq!(checksum().check(&trailer), Ok(None));
        assert_eq!(checksum().check(&checksum().trailer(None, 7)), Ok(None));
    }

    #[test]
    fn zxid_without_digest_is_accepted() {
        let mut sealed = checksum();
        let mut trailer = sealed.seal().to_vec();
        sealed.update(&trailer);
        trailer.extend(7u64.to_be_bytes());
        sealed.update(&trailer[13..]);
        trailer.extend(sealed.seal());
        assert_eq!(checksum().check(&trailer), Ok(None));
    }
}
