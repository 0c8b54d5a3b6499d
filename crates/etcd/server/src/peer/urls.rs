//! URL selection for a peer.

use super::identity::PeerUrlsAtIndex;
use etcd_wire::url::Url;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{RwLock, RwLockReadGuard};

/// Picks one of a peer's URLs and uses it until it fails (etcd's urlPicker). After a member update,
/// the peer's process stays at its old URLs until the operator restarts it.
#[derive(Debug)]
pub(crate) struct UrlPicker {
    state: RwLock<CurrentAndPreviousUrls>,
    picked: AtomicUsize,
}

#[derive(Debug)]
struct CurrentAndPreviousUrls {
    current: PeerUrlsAtIndex,
    previous: Vec<Url>,
}

/// Marks a URL as failed when dropped, which includes a request that a timeout cancels.
pub(super) struct UrlAttempt<'a> {
    urls: &'a UrlPicker,
    /// `None` once the peer has responded.
    picked: Option<usize>,
}

impl UrlPicker {
    pub(super) fn new(current: PeerUrlsAtIndex) -> UrlPicker {
        UrlPicker {
            state: RwLock::new(CurrentAndPreviousUrls { current, previous: Vec::new() }),
            picked: AtomicUsize::new(0),
        }
    }

    pub(crate) fn all(&self) -> Vec<Url> {
        self.state().current.urls.clone()
    }

    /// Includes the previous URLs, where the peer's process may still be listening.
    pub(super) fn current_and_previous(&self) -> Vec<Url> {
        let state = self.state();
        state.current.urls.iter().chain(&state.previous).cloned().collect()
    }

    /// Returns the log index as of which the URLs are valid.
    pub(super) fn as_of(&self) -> u64 {
        self.state().current.as_of
    }

    /// Updates the URLs, unless the current ones are from a later log index.
    pub(super) fn update(&self, updated: PeerUrlsAtIndex) {
        let mut state = self.state.write().expect("lock poisoned");
        if updated.as_of < state.current.as_of {
            return;
        }
        if updated.urls != state.current.urls {
            state.previous = std::mem::take(&mut state.current.urls);
        }
        state.current = updated;
    }

    /// Returns the selected URL and its index.
    pub(crate) fn pick(&self) -> Option<(usize, Url)> {
        let picked = self.picked.load(Ordering::Relaxed);
        Some((picked, self.nth(picked)?))
    }

    /// Like [`UrlPicker::pick`], for a request that may be cancelled.
    pub(super) fn begin_attempt(&self) -> Option<(UrlAttempt<'_>, Url)> {
        let (picked, url) = self.pick()?;
        Some((UrlAttempt { urls: self, picked: Some(picked) }, url))
    }

    /// The index wraps around.
    pub(super) fn nth(&self, nth: usize) -> Option<Url> {
        let state = self.state();
        state.current.urls.get(nth % state.current.urls.len().max(1)).cloned()
    }

    /// Reports that the URL at this index failed. The first report moves all users to the next URL.
    pub(crate) fn mark_failed(&self, failed: usize) {
        let _ = self.picked.compare_exchange(
            failed,
            failed.wrapping_add(1),
            Ordering::Relaxed,
            Ordering::Relaxed,
        );
    }

    fn state(&self) -> RwLockReadGuard<'_, CurrentAndPreviousUrls> {
        self.state.read().expect("lock poisoned")
    }
}

impl UrlAttempt<'_> {
    pub(super) fn succeed(mut self) {
        self.picked = None;
    }
}

impl Drop for UrlAttempt<'_> {
    fn drop(&mut self) {
        if let Some(picked) = self.picked {
            self.urls.mark_failed(picked);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_attempts_without_a_response_move_to_the_next_url_once() {
        let both = ["http://a:1", "http://b:1"].map(|url| Url::parse(url).unwrap());
        let urls = UrlPicker::new(PeerUrlsAtIndex { urls: both.to_vec(), as_of: 1 });
        urls.begin_attempt().unwrap().0.succeed();
        assert_eq!(urls.pick().unwrap().1, both[0]);
        drop([urls.begin_attempt(), urls.begin_attempt()]);
        assert_eq!(urls.pick().unwrap().1, both[1]);
    }

    #[test]
    fn stale_url_update_is_ignored() {
        let at = |port: u16, as_of| PeerUrlsAtIndex {
            urls: vec![Url::parse(&format!("http://a:{port}")).unwrap()],
            as_of,
        };
        let urls = UrlPicker::new(at(1, 10));
        urls.update(at(2, 9));
        assert_eq!(urls.all(), at(1, 10).urls);
        urls.update(at(3, 11));
        assert_eq!((urls.all(), urls.as_of()), (at(3, 11).urls, 11));
        assert_eq!(urls.current_and_previous().len(), 2, "the previous URL must be retained");
    }
}
