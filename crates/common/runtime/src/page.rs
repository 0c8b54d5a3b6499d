//! The page that shows a cluster in a browser.
//!
//! `quorate dev` serves it with buttons. A running member serves it to look at, at [`PATH`], with what that member knows.

mod leader_history;
mod view;

pub use leader_history::{LeaderHistory, LeaderPeriod};
pub use view::{ClusterView, EventText, Link, LinkState, Member, Vote, wall_ms};

use std::borrow::Cow;

/// Where a running member serves the page.
pub const PATH: &str = "/quorate/";

/// What each answer says of itself: nothing comes from elsewhere, and no other page shows this one inside its own.
pub const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

/// How soon a browser asks a running member again, in milliseconds.
const AGAIN_MS: u32 = 100;

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// What the page consists of: names, kinds and contents.
const FILES: [(&str, &str, &str); 8] = [
    ("", "text/html; charset=utf-8", include_str!("page/browser/index.html")),
    ("page.css", "text/css; charset=utf-8", include_str!("page/browser/page.css")),
    ("main.js", JAVASCRIPT, include_str!("page/browser/main.js")),
    ("members.js", JAVASCRIPT, include_str!("page/browser/members.js")),
    ("ring.js", JAVASCRIPT, include_str!("page/browser/ring.js")),
    ("links.js", JAVASCRIPT, include_str!("page/browser/links.js")),
    ("minute.js", JAVASCRIPT, include_str!("page/browser/minute.js")),
    ("svg.js", JAVASCRIPT, include_str!("page/browser/svg.js")),
];

/// A part of the page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PageResource {
    /// Its content type.
    pub kind: &'static str,
    /// What it says.
    pub text: Cow<'static, str>,
}

/// The file of this name; the page itself has none.
pub fn file(name: &str) -> Option<PageResource> {
    let (_, kind, text) = FILES.iter().find(|(known, ..)| *known == name)?;
    Some(PageResource { kind, text: Cow::Borrowed(text) })
}

/// A running member's response for this path, if the path belongs to the page. `view` is called only for a request for events.
///
/// A browser gets one event at a time and asks again: no connection of a port for monitors is taken for long.
pub async fn at(path: &str, view: impl AsyncFnOnce() -> ClusterView) -> Option<PageResource> {
    let name = path.strip_prefix(PATH)?;
    if name != "events" {
        return file(name);
    }
    let json = serde_json::to_string(&view().await).expect("a view is valid JSON");
    let event = format!("retry: {AGAIN_MS}\ndata: {json}\n\n");
    Some(PageResource { kind: "text/event-stream", text: event.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_browser_finds_every_file_that_the_page_names() {
        let page = file("").expect("the page").text;
        let scripts = FILES.iter().map(|(.., text)| *text).collect::<String>();
        for (name, ..) in FILES.iter().filter(|(name, ..)| !name.is_empty()) {
            assert!(page.contains(name) || scripts.contains(&format!("\"./{name}\"")), "{name}");
        }
        let event = at("/quorate/events", async || ClusterView { title: "m1".to_owned(), ..ClusterView::default() })
            .await
            .expect("an event");
        assert!(event.text.starts_with("retry: 100\ndata: {\"title\":\"m1\"") && event.text.ends_with("}\n\n"), "{event:?}");
        for other in ["/quorate/status", "/quorate", "/metrics", "/quorate/../etc/passwd"] {
            assert_eq!(at(other, async || ClusterView::default()).await, None, "{other}");
        }
    }
}
