//! Simple tokens: a 16-letter random prefix plus the applied index of the issuing member (etcd: simple_token.go).
//!
//! Every login goes through the Raft log, so all members know every token. Each member expires idle tokens by its local clock.

use super::TokenKind;
use bytes::Bytes;
use keyspace::{AuthStore, LoginEvent};
use ring::rand::{SecureRandom, SystemRandom};
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

const LETTERS: usize = 16;
const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// Minimum table size at which expired tokens are purged.
const FEW: usize = 1024;

/// This member's record of authenticated users, and whether authentication is enabled.
pub(crate) struct Authenticator {
    kind: TokenKind,
    enabled: AtomicBool,
    alarmed: AtomicBool,
    revision: AtomicU64,
    tokens: Mutex<SimpleTokenTable>,
    patience: Duration,
}

#[derive(Default)]
struct SimpleTokenTable {
    /// Keyed by token prefix.
    known: HashMap<Bytes, SimpleTokenEntry>,
    /// Table size that triggers the next purge of expired tokens.
    crowd: usize,
}

struct SimpleTokenEntry {
    user: Bytes,
    ends: Instant,
}

/// The result of looking up a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TokenLookup {
    /// The token is valid. `revision` is its auth revision, if it carries one.
    User { name: Bytes, revision: Option<u64> },
    /// The token is unknown to this member. Another member may have issued it at applied index `issued_index`.
    Unknown { after: u64 },
    Invalid,
}

impl Authenticator {
    /// Simple tokens expire after being idle for `ttl`.
    pub(crate) fn new(kind: TokenKind, patience: Duration, store: &AuthStore) -> Authenticator {
        let (enabled, alarmed, revision) = Default::default();
        let logins = Authenticator { kind, enabled, alarmed, revision, tokens: Mutex::default(), patience };
        logins.note(store, Vec::new());
        logins
    }

    /// Whether authentication is enabled.
    pub(crate) fn are_needed(&self) -> bool {
        self.enabled.load(Ordering::Acquire)
    }

    /// Whether an alarm is active, in which case Go members may skip permission checks.
    pub(crate) fn is_alarmed(&self) -> bool {
        self.alarmed.load(Ordering::Acquire)
    }

    pub(crate) fn note_alarms(&self, raised: bool) {
        self.alarmed.store(raised, Ordering::Release);
    }

    /// The auth revision.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// Updates the tokens and the cached auth state after entries were applied.
    pub(crate) fn note(&self, store: &AuthStore, news: Vec<LoginEvent>) {
        for news in news {
            match news {
                LoginEvent::In { user, token } if !token.is_empty() => self.remember(&user, &token),
                LoginEvent::In { .. } => {}
                LoginEvent::Out { user } => self.tokens().known.retain(|_, login| login.user != user),
                LoginEvent::AllOut => self.forget_all(),
            }
        }
        self.revision.store(store.revision, Ordering::Release);
        self.enabled.store(store.is_enabled(), Ordering::Release);
    }

    /// Invalidates all simple tokens. This is needed when the state is replaced, because the skipped logins and revocations are
    /// unknown. Clients reauthenticate automatically.
    pub(crate) fn forget_all(&self) {
        self.tokens().known.clear();
    }

    fn remember(&self, user: &Bytes, token: &Bytes) {
        let now = Instant::now();
        let mut tokens = self.tokens();
        if tokens.known.len() >= tokens.crowd.max(FEW) {
            tokens.known.retain(|_, login| login.ends > now);
            tokens.crowd = tokens.known.len() * 2;
        }
        // Copy the bytes, because slices would keep the whole log entry alive.
        let login = SimpleTokenEntry { user: Bytes::copy_from_slice(user), ends: now + self.patience };
        tokens.known.insert(Bytes::copy_from_slice(token), login);
    }

    /// Resolves a token to its user, and extends the lifetime of a simple token.
    pub(crate) fn find(&self, token: &str) -> TokenLookup {
        if let TokenKind::Jwt(keys) = &self.kind {
            return keys
                .user_of(token)
                .map_or(TokenLookup::Invalid, |(name, revision)| TokenLookup::User { name, revision: Some(revision) });
        }
        let Some((letters, number)) = token.split_once('.') else { return TokenLookup::Invalid };
        let Ok(after) = number.parse() else { return TokenLookup::Invalid };
        let now = Instant::now();
        let mut tokens = self.tokens();
        match tokens.known.get_mut(letters.as_bytes()) {
            Some(login) if login.ends > now => {
                login.ends = now + self.patience;
                TokenLookup::User { name: login.user.clone(), revision: None }
            }
            Some(_) => {
                tokens.known.remove(letters.as_bytes());
                TokenLookup::Invalid
            }
            None => TokenLookup::Unknown { after },
        }
    }

    /// Generates the random prefix of a simple token. Empty for JWTs, which members do not store.
    pub(crate) fn begin_token(&self) -> Bytes {
        if matches!(self.kind, TokenKind::Jwt(_)) {
            return Bytes::new();
        }
        let mut letters = Vec::with_capacity(LETTERS);
        while letters.len() < LETTERS {
            let mut drawn = [0; 2 * LETTERS];
            SystemRandom::new().fill(&mut drawn).expect("the system RNG is available");
            // Rejection sampling avoids modulo bias.
            let fair = drawn.into_iter().filter(|&byte| usize::from(byte) < 256 / ALPHABET.len() * ALPHABET.len());
            letters.extend(fair.map(|byte| ALPHABET[usize::from(byte) % ALPHABET.len()]).take(LETTERS - letters.len()));
        }
        letters.into()
    }

    /// Builds the complete token for an authenticated user. The error text is etcd's.
    pub(crate) fn finish_token(&self, begun: &Bytes, user: &str, revision: u64, after: u64) -> Result<String, &'static str> {
        match &self.kind {
            TokenKind::Simple => Ok(format!("{}.{after}", String::from_utf8_lossy(begun))),
            TokenKind::Jwt(keys) => keys.token(user, revision),
        }
    }

    fn tokens(&self) -> MutexGuard<'_, SimpleTokenTable> {
        self.tokens.lock().expect("lock is not poisoned")
    }
}

/// Omits the tokens.
impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logins").field("enabled", &self.enabled).field("revision", &self.revision).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logins(patience: Duration) -> Authenticator {
        Authenticator::new(TokenKind::Simple, patience, &AuthStore::default())
    }

    fn log_in(logins: &Authenticator, user: &'static str) -> String {
        let token = logins.begin_token();
        logins.note(&AuthStore::default(), vec![LoginEvent::In { user: user.into(), token: token.clone() }]);
        logins.finish_token(&token, user, 1, 7).unwrap()
    }

    #[test]
    fn a_token_is_good_until_its_user_has_another_password() {
        let logins = logins(Duration::from_secs(60));
        let (alice, bob) = (log_in(&logins, "alice"), log_in(&logins, "bob"));
        assert_eq!(alice.len(), LETTERS + ".7".len());
        let user = |name: &'static str| TokenLookup::User { name: name.into(), revision: None };
        assert_eq!((logins.find(&alice), logins.find(&bob)), (user("alice"), user("bob")));
        logins.note(&AuthStore::default(), vec![LoginEvent::Out { user: "alice".into() }]);
        assert_eq!((logins.find(&alice), logins.find(&bob)), (TokenLookup::Unknown { after: 7 }, user("bob")));
        logins.note(&AuthStore::default(), vec![LoginEvent::AllOut]);
        assert_eq!(logins.find(&bob), TokenLookup::Unknown { after: 7 });
        for nonsense in ["", ".", ".7", "a", "a.b", "a.7.8"] {
            assert!(matches!(logins.find(nonsense), TokenLookup::Invalid | TokenLookup::Unknown { .. }), "{nonsense}");
        }
    }

    #[test]
    fn a_token_that_nobody_uses_is_forgotten() {
        let logins = logins(Duration::ZERO);
        let token = log_in(&logins, "alice");
        assert_eq!(logins.find(&token), TokenLookup::Invalid);
        for _ in 0..3 * FEW {
            log_in(&logins, "bob");
        }
        assert!(logins.tokens().known.len() <= FEW);
    }

    #[test]
    fn who_logs_in_with_tokens_that_nobody_remembers_leaves_no_empty_one_behind() {
        let logins = logins(Duration::from_secs(60));
        logins.note(&AuthStore::default(), vec![LoginEvent::In { user: "alice".into(), token: Bytes::new() }]);
        assert_eq!(logins.find(".7"), TokenLookup::Unknown { after: 7 });
    }
}
