//! Password hashes of the `digest` scheme (Java: `DigestAuthenticationProvider`).

use alloc::format;
use alloc::string::String;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha1::Digest;

/// A value of `DigestAuthenticationProvider.digestAlg`.
#[derive(Clone, Copy, Debug)]
pub struct DigestAlgorithm {
    /// The JDK's standard name.
    pub name: &'static str,
    hash: fn(&str) -> String,
}

impl DigestAlgorithm {
    /// The supported algorithms, starting with the default.
    pub const ALL: [DigestAlgorithm; 12] = [
        DigestAlgorithm { name: "SHA-1", hash: base64_hash::<sha1::Sha1> },
        DigestAlgorithm { name: "SHA-224", hash: base64_hash::<sha2::Sha224> },
        DigestAlgorithm { name: "SHA-256", hash: base64_hash::<sha2::Sha256> },
        DigestAlgorithm { name: "SHA-384", hash: base64_hash::<sha2::Sha384> },
        DigestAlgorithm { name: "SHA-512", hash: base64_hash::<sha2::Sha512> },
        DigestAlgorithm { name: "SHA-512/224", hash: base64_hash::<sha2::Sha512_224> },
        DigestAlgorithm { name: "SHA-512/256", hash: base64_hash::<sha2::Sha512_256> },
        DigestAlgorithm { name: "SHA3-224", hash: base64_hash::<sha3::Sha3_224> },
        DigestAlgorithm { name: "SHA3-256", hash: base64_hash::<sha3::Sha3_256> },
        DigestAlgorithm { name: "SHA3-384", hash: base64_hash::<sha3::Sha3_384> },
        DigestAlgorithm { name: "SHA3-512", hash: base64_hash::<sha3::Sha3_512> },
        DigestAlgorithm { name: "MD5", hash: base64_hash::<md5::Md5> },
    ];

    /// Looks up a standard name or an alias such as `sha256`.
    pub fn from_name(name: &str) -> Option<DigestAlgorithm> {
        let name = if name.eq_ignore_ascii_case("SHA") { "SHA1" } else { name };
        let matches = |known: &str| {
            name.eq_ignore_ascii_case(known)
                || name.eq_ignore_ascii_case(&known.replace("SHA-", "SHA"))
        };
        DigestAlgorithm::ALL.into_iter().find(|algorithm| matches(algorithm.name))
    }

    /// Whether `digest` has the form and length of this algorithm's digests.
    pub fn can_produce(self, digest: &str) -> bool {
        digest.split_once(':').is_some_and(|(_, hash)| hash.len() == (self.hash)("").len())
    }

    /// Whether the credentials behind `digest` had no colon. Its user name is then the entire
    /// secret.
    pub fn reveals_credentials(self, digest: &str) -> bool {
        digest.split_once(':').is_some_and(|(user, hash)| (self.hash)(user) == hash)
    }

    /// `user:base64(hash(user:password))`.
    pub(crate) fn digest(self, user_and_password: &str) -> String {
        let user = user_and_password.split(':').next().unwrap_or_default();
        format!("{user}:{}", (self.hash)(user_and_password))
    }
}

impl Default for DigestAlgorithm {
    fn default() -> DigestAlgorithm {
        DigestAlgorithm::ALL[0]
    }
}

fn base64_hash<D: Digest>(text: &str) -> String {
    STANDARD.encode(D::digest(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_digest_matches_java() {
        // From ZooKeeper's administrator's guide.
        assert_eq!(
            DigestAlgorithm::default().digest("super:superpw"),
            "super:g9oN2HttPfn8MMWJZ2r45Np/LIA="
        );
    }

    #[test]
    fn each_name_selects_its_algorithm() {
        for (name, prefix) in [
            ("SHA-1", "a:3OptnM09ILoV"),
            ("SHA-224", "a:NO5ox74+wWKY"),
            ("SHA-256", "a:Z4OjHqv2jMwG"),
            ("SHA-384", "a:M/NiZn7HTqhV"),
            ("SHA-512", "a:mdoaJYs51sQ7"),
            ("SHA-512/224", "a:8b/dvq349B+G"),
            ("SHA-512/256", "a:OZzjuYX0pZ3N"),
            ("SHA3-224", "a:xUG45FovgCHf"),
            ("SHA3-256", "a:ejvga8z66+Wt"),
            ("SHA3-384", "a:XCsbsbQ8VMzk"),
            ("SHA3-512", "a:+iQ01vZsS/KK"),
            ("MD5", "a:2BYMmz3CDU6T"),
            ("sha", "a:3OptnM09ILoV"),
            ("sha256", "a:Z4OjHqv2jMwG"),
        ] {
            assert!(
                DigestAlgorithm::from_name(name).unwrap().digest("a:b").starts_with(prefix),
                "{name}"
            );
        }
    }
}
