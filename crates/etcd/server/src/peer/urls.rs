//! URL selection for a peer.

use super::identity::PeerUrlsAtIndex;
use etcd_wire::url::Url;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{RwLock, RwLockReadGuard};

/// Picks one of a peer's URLs and uses it until it fails (etcd's urlPicker). After a member update, the peer's process stays at
/// its old URLs until the operator restarts it.
#[derive(Debug)]
pub(crate) struct UrlPicker {
    at: RwLock<CurrentAndPreviousUrls>,
    picked: AtomicUsize,
}

#[derive(Debug)]
struct CurrentAndPreviousUrls {
    now: PeerUrlsAtIndex,
    before: Vec<Url>,
}

impl UrlPicker {
    pub(super) fn new(now: PeerUrlsAtIndex) -> UrlPicker {
        UrlPicker { at: RwLock::new(CurrentAndPreviousUrls { now, before: Vec::new() }), picked: AtomicUsize::new(0) }
    }

    pub(crate) fn all(&self) -> Vec<Url> {
        self.at().now.urls.clone()
    }

    /// Includes the previous URLs, where the peer's process may still be listening.
    pub(super) fn present_and_past(&self) -> Vec<Url> {
        let at = self.at();
        at.now.urls.iter().chain(&at.before).cloned().collect()
    }

    /// Returns the log index as of which the URLs are valid.
    pub(super) fn as_of(&self) -> u64 {
        self.at().now.as_of
    }

    /// Updates the URLs, unless the current ones are from a later log index.
    pub(super) fn move_to(&self, there: PeerUrlsAtIndex) {
        let mut at = self.at.write().expect("lock poisoned");
        if there.as_of < at.now.as_of {
            return;
        }
        if there.urls != at.now.urls {
            at.before = std::mem::take(&mut at.now.urls);
        }
        at.now = there;
    }

    /// Returns the selected URL and its index.
    pub(crate) fn pick(&self) -> Option<(usize, Url)> {
        let picked = self.picked.load(Ordering::Relaxed);
        Some((picked, self.number(picked)?))
    }

    /// The index wraps around.
    pub(super) fn number(&self, number: usize) -> Option<Url> {
        let at = self.at();
        at.now.urls.get(number % at.now.urls.len().max(1)).cloned()
    }

    /// Reports that the URL at this index failed. The first report moves all users to the next URL.
    pub(crate) fn avoid(&self, failed: usize) {
        let _ = self.picked.compare_exchange(failed, failed.wrapping_add(1), Ordering::Relaxed, Ordering::Relaxed);
    }

    fn at(&self) -> RwLockReadGuard<'_, CurrentAndPreviousUrls> {
        self.at.read().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_knows_less_moves_nobody() {
        let at = |port: u16, as_of| PeerUrlsAtIndex { urls: vec![Url::parse(&format!("http://a:{port}")).unwrap()], as_of };
        let urls = UrlPicker::new(at(1, 10));
        urls.move_to(at(2, 9));
        assert_eq!(urls.all(), at(1, 10).urls);
        urls.move_to(at(3, 11));
        assert_eq!((urls.all(), urls.as_of()), (at(3, 11).urls, 11));
        assert_eq!(urls.present_and_past().len(), 2, "the previous URL must be retained");
    }
}
