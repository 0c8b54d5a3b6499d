//! The cluster status page.
//!
//! `quorate dev` serves it with controls. Each member serves a read-only version at [`PATH`],
//! showing its own view of the cluster.

mod events;
mod leader_history;
mod manual;
mod view;

pub use events::{displayed_events, is_short_pause, push_event};
pub use leader_history::{LeaderHistory, LeaderPeriod};
pub use view::{ClusterView, EventText, Link, LinkState, Member, Vote, wall_ms};

use health::{ClusterFacts, Verdict};
use hyper::StatusCode;
use std::borrow::Cow;

/// URL path of the status page on a member.
pub const PATH: &str = "/quorate/";

/// Security headers for every response. They forbid external resources and framing.
pub(crate) const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src \
         data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

/// Interval at which the browser polls a member.
const POLL_INTERVAL_MS: u32 = 250;

const HTML: &str = "text/html; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// Static assets: name, content type and content.
const FILES: [(&str, &str, &str); 12] = [
    ("", HTML, include_str!("page/browser/index.html")),
    ("page.css", "text/css; charset=utf-8", include_str!("page/browser/page.css")),
    ("main.js", JAVASCRIPT, include_str!("page/browser/main.js")),
    ("members.js", JAVASCRIPT, include_str!("page/browser/members.js")),
    ("ring.js", JAVASCRIPT, include_str!("page/browser/ring.js")),
    ("links.js", JAVASCRIPT, include_str!("page/browser/links.js")),
    ("pointing.js", JAVASCRIPT, include_str!("page/browser/pointing.js")),
    ("minute.js", JAVASCRIPT, include_str!("page/browser/minute.js")),
    ("plots.js", JAVASCRIPT, include_str!("page/browser/plots.js")),
    ("verdict.js", JAVASCRIPT, include_str!("page/browser/verdict.js")),
    ("format.js", JAVASCRIPT, include_str!("page/browser/format.js")),
    ("dom.js", JAVASCRIPT, include_str!("page/browser/dom.js")),
];

/// A resource of the status page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PageResource {
    /// The `Content-Type` value.
    pub content_type: &'static str,
    /// The response body.
    pub text: Cow<'static, str>,
    /// The target of a redirect.
    location: Option<&'static str>,
}

impl PageResource {
    fn new(content_type: &'static str, text: impl Into<Cow<'static, str>>) -> PageResource {
        PageResource { content_type, text: text.into(), location: None }
    }

    /// The status of the response.
    pub fn status(&self) -> StatusCode {
        if self.location.is_some() { StatusCode::MOVED_PERMANENTLY } else { StatusCode::OK }
    }

    /// The headers of the response, except for `Content-Type`.
    pub fn headers(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        HEADERS.into_iter().chain(self.location.map(|location| ("location", location)))
    }
}

/// Looks up a static asset. The empty name selects the index page.
pub fn file(name: &str) -> Option<PageResource> {
    if name == "problems.html" {
        return Some(PageResource::new(HTML, manual::html()));
    }
    let (_, content_type, text) = FILES.iter().find(|(known, ..)| *known == name)?;
    Some(PageResource::new(content_type, *text))
}

/// Returns the resource at `path`, if it belongs to the status page. Calls `view` only for the
/// event stream.
///
/// Each response carries one event, after which the browser reconnects, so it never ties up a
/// connection on a monitoring port.
pub async fn route(path: &str, view: impl AsyncFnOnce() -> ClusterView) -> Option<PageResource> {
    if Some(path) == PATH.strip_suffix('/') {
        // The page's relative URLs need the slash. A relative target keeps a proxy's prefix.
        return Some(PageResource {
            location: PATH.strip_prefix('/'),
            ..PageResource::new(HTML, "")
        });
    }

    let name = path.strip_prefix(PATH)?;
    if name != "events" {
        return file(name);
    }
    let json = serde_json::to_string(&view().await).expect("a view is valid JSON");
    let event = format!("retry: {POLL_INTERVAL_MS}\ndata: {json}\n\n");
    Some(PageResource::new("text/event-stream", event))
}

/// The verdict on a member's page. The facts may be seconds old, so that they still name a leader
/// that the member has lost.
pub fn member_verdict(mut cluster: ClusterFacts, own_id: &str, has_leader: bool) -> Verdict {
    let own = cluster.members.iter_mut().find(|member| member.id == own_id);
    if let Some(facts) = own.and_then(|member| member.facts.as_mut()) {
        facts.leader.take_if(|_| !has_leader);
    }
    health::judge(&cluster)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_problem_links_to_its_section() {
        assert!(
            file("verdict.js").expect("script exists").text.contains("`problems.html#${section}`")
        );
        let page = route("/quorate/problems.html", async || ClusterView::default())
            .await
            .expect("manual exists")
            .text;
        for kind in health::Kind::ALL {
            let reference = kind.manual();
            let section =
                reference.strip_prefix("docs/problems.md#").expect("only this page is embedded");
            assert!(page.contains(&format!("<h3 id=\"{section}\">")), "{reference}");
        }
    }

    #[test]
    fn member_without_a_leader_is_not_healthy_by_older_facts() {
        let member = |id: &str| health::Member {
            id: id.to_owned(),
            is_voter: true,
            facts: Some(health::MemberFacts { leader: Some("1".to_owned()), ..Default::default() }),
            ..Default::default()
        };
        let facts = ClusterFacts::new(health::Product::Etcd, ["1", "2", "3"].map(member).into());
        let severity = |has_leader| member_verdict(facts.clone(), "2", has_leader).severity;
        assert_eq!([true, false].map(severity), [health::Severity::Ok, health::Severity::Warning]);
    }

    #[tokio::test]
    async fn serves_only_page_assets_and_events() {
        let page = file("").expect("index page exists").text;
        let scripts = FILES.iter().map(|(.., text)| *text).collect::<String>();
        for (name, ..) in FILES.iter().filter(|(name, ..)| !name.is_empty()) {
            assert!(page.contains(name) || scripts.contains(&format!("\"./{name}\"")), "{name}");
        }
        let event = route("/quorate/events", async || ClusterView {
            title: "m1".to_owned(),
            ..ClusterView::default()
        })
        .await
        .expect("event stream exists");
        assert!(
            event.text.starts_with("retry: 250\ndata: {\"title\":\"m1\"")
                && event.text.ends_with("}\n\n"),
            "{event:?}"
        );
        for other in ["/quorate/status", "/quorates", "/metrics", "/quorate/../etc/passwd"] {
            assert_eq!(route(other, async || ClusterView::default()).await, None, "{other}");
        }
    }
}
