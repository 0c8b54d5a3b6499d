//! Gives the S3 client OpenSSL's hash functions, to sign its requests. The library computes the
//! signatures; its own hash functions would add a second cryptography library, aws-lc or ring.

use object_store::client::{
    CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm,
};
use object_store::{Error, Result};
use tls::crypto::{Hash, Sha256};

#[derive(Debug)]
pub(super) struct OpenSsl;

impl CryptoProvider for OpenSsl {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        require_sha256(algorithm)?;
        Ok(Box::new(Digest { state: Sha256::new(), result: [0; 32] }))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        require_sha256(algorithm)?;
        Ok(Box::new(Hmac { secret: secret.to_vec(), message: Vec::new(), result: Vec::new() }))
    }

    /// Only Google Cloud's service accounts use this.
    fn sign(&self, algorithm: SigningAlgorithm, _: &[u8]) -> Result<Box<dyn Signer>> {
        Err(Error::NotSupported { source: format!("{algorithm:?} signatures").into() })
    }
}

fn require_sha256(algorithm: DigestAlgorithm) -> Result<()> {
    match algorithm {
        DigestAlgorithm::Sha256 => Ok(()),
        other => Err(Error::NotSupported { source: format!("{other:?} digests").into() }),
    }
}

struct Digest {
    state: Sha256,
    result: [u8; 32],
}

impl DigestContext for Digest {
    fn update(&mut self, data: &[u8]) {
        self.state.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.result = self.state.clone().finish();
        Ok(&self.result)
    }
}

/// Collects the message, which is at most a few lines.
struct Hmac {
    secret: Vec<u8>,
    message: Vec<u8>,
    result: Vec<u8>,
}

impl HmacContext for Hmac {
    fn update(&mut self, data: &[u8]) {
        self.message.extend_from_slice(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        let result = Hash::Sha256.hmac(&self.secret, &self.message);
        self.result =
            result.map_err(|error| Error::Generic { store: "S3", source: error.into() })?;
        Ok(&self.result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// FIPS 180-2 §B.1 and RFC 4231 §4.3.
    #[test]
    fn matches_the_published_vectors() {
        let mut digest = OpenSsl.digest(DigestAlgorithm::Sha256).unwrap();
        digest.update(b"a");
        digest.update(b"bc");
        assert_eq!(
            hex(digest.finish().unwrap()),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        let mut hmac = OpenSsl.hmac(DigestAlgorithm::Sha256, b"Jefe").unwrap();
        hmac.update(b"what do ya want ");
        hmac.update(b"for nothing?");
        assert_eq!(
            hex(hmac.finish().unwrap()),
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        );
    }
}
