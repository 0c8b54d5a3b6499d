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
//! The checksum is cumulative over the whole file, including earlier seals (SnapStream.sealStream). Before digest version 2, the
//! value was a string.

use simd_adler32::Adler32;

/// The first bytes of every snapshot.
pub(super) const HEAD: [u8; 16] = *b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff";

pub(super) const DIGEST: usize = 20;

/// The supported digest version.
const DIGEST_VERSION: i32 = 2;

const SEAL: usize = 13;

/// Maximum size of the data after the body.
pub(super) const TAIL_MAX: usize = 1 << 10;

/// The suffix of every seal, which Java checks for at the end of a file.
pub(super) const SEAL_END: [u8; 5] = *b"\0\0\0\x01/";

/// The checksum of all preceding bytes.
pub(super) struct RunningChecksum(Adler32);

impl RunningChecksum {
    pub(super) fn new() -> RunningChecksum {
        RunningChecksum(Adler32::new())
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    fn seal(&self) -> [u8; SEAL] {
        let mut seal = [0; SEAL];
        seal[4..8].copy_from_slice(&self.0.finish().to_be_bytes());
        seal[8..].copy_from_slice(&SEAL_END);
        seal
    }

    /// Encodes the trailer. Without a digest it is a single seal, because older servers would parse any further bytes as a
    /// digest.
    pub(super) fn tail(mut self, digest: Option<&[u8; DIGEST]>, zxid: u64) -> Vec<u8> {
        let mut tail = self.seal().to_vec();
        self.add(&tail);
        if let Some(digest) = digest {
            for part in [&digest[..], &zxid.to_be_bytes()] {
                self.add(part);
                tail.extend_from_slice(part);
                let seal = self.seal();
                self.add(&seal);
                tail.extend_from_slice(&seal);
            }
        }
        tail
    }

    /// Verifies the trailer and returns its digest, if present and supported.
    ///
    /// # Errors
    ///
    /// Returns the offset within the trailer and a description of the expected field.
    pub(super) fn check(mut self, tail: &[u8]) -> Result<Option<[u8; DIGEST]>, (u64, &'static str)> {
        let mut rest = self.check_seal(tail, tail.len())?;
        let mut digest = None;
        // The optional parts are untagged, but each combination has a distinct length.
        if rest.len() > 8 + SEAL {
            let length = digest_length(rest).ok_or((SEAL as u64, "a digest"))?;
            let (part, after) = rest.split_at(length);
            digest = understood(part);
            self.add(part);
            rest = self.check_seal(after, tail.len())?;
        }
        if !rest.is_empty() {
            let offset = (tail.len() - rest.len()) as u64;
            let (part, after) = rest.split_at_checked(8).ok_or((offset, "the last zxid"))?;
            self.add(part);
            rest = self.check_seal(after, tail.len())?;
        }
        if rest.is_empty() { Ok(digest) } else { Err(((tail.len() - rest.len()) as u64, "end of file")) }
    }

    fn check_seal<'a>(&mut self, rest: &'a [u8], whole: usize) -> Result<&'a [u8], (u64, &'static str)> {
        let wrong = ((whole - rest.len()) as u64, "a matching checksum");
        let (seal, after) = rest.split_at_checked(SEAL).ok_or(wrong)?;
        if seal != self.seal() {
            return Err(wrong);
        }
        self.add(seal);
        Ok(after)
    }
}

fn digest_length(rest: &[u8]) -> Option<usize> {
    let field = |at: usize| Some(i32::from_be_bytes(rest.get(at..at + 4)?.try_into().ok()?));
    let length = if field(8)? < DIGEST_VERSION { 16 + usize::try_from(field(12)?.max(0)).ok()? } else { DIGEST };
    (length <= rest.len()).then_some(length)
}

/// Returns the digest unless its version is unsupported or it is Java's placeholder (zxid 0).
fn understood(part: &[u8]) -> Option<[u8; DIGEST]> {
    let digest: [u8; DIGEST] = part.try_into().ok()?;
    let zxid = i64::from_be_bytes(digest[..8].try_into().ok()?);
    (zxid > 0 && digest[8..12] == DIGEST_VERSION.to_be_bytes()).then_some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum() -> RunningChecksum {
        let mut sum = RunningChecksum::new();
        sum.add(b"head and body");
        sum
    }

    fn digest(zxid: i64) -> [u8; DIGEST] {
        let mut digest = [9; DIGEST];
        digest[..8].copy_from_slice(&zxid.to_be_bytes());
        digest[8..12].copy_from_slice(&2i32.to_be_bytes());
        digest
    }

    #[test]
    fn seals_check_each_other() {
        let tail = sum().tail(Some(&digest(7)), 7);
        assert_eq!(tail.len(), 13 + 33 + 21);
        assert_eq!(sum().check(&tail), Ok(Some(digest(7))));
        for bit in 0..tail.len() * 8 {
            let mut damaged = tail.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(sum().check(&damaged).is_err(), "bit {bit}");
        }
        for length in 0..tail.len() {
            // Older servers write shorter trailers, which are also valid.
            assert_eq!(sum().check(&tail[..length]).is_ok(), [13, 46].contains(&length), "{length} bytes");
        }
    }

    #[test]
    fn a_digest_of_nothing_is_none() {
        let tail = sum().tail(Some(&digest(0)), 7);
        assert_eq!(sum().check(&tail), Ok(None));
        assert_eq!(sum().check(&sum().tail(None, 7)), Ok(None));
    }

    #[test]
    fn a_zxid_alone_is_told_from_a_digest() {
        let mut sealed = sum();
        let mut tail = sealed.seal().to_vec();
        sealed.add(&tail);
        tail.extend(7u64.to_be_bytes());
        sealed.add(&tail[13..]);
        tail.extend(sealed.seal());
        assert_eq!(sum().check(&tail), Ok(None));
    }
}
