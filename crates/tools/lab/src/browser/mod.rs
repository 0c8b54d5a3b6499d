//! Static files served to the browser. Modules are listed in dependency order, so that an export
//! can concatenate them.

/// File names and contents.
pub(super) const FILES: &[(&str, &str)] = &[
    ("index.html", include_str!("index.html")),
    ("page.css", include_str!("page.css")),
    ("svg.js", include_str!("svg.js")),
    ("pointing.js", include_str!("../../../../common/runtime/src/page/browser/pointing.js")),
    ("words.js", include_str!("words.js")),
    ("moments.js", include_str!("moments.js")),
    ("links.js", include_str!("links.js")),
    ("groups.js", include_str!("groups.js")),
    ("script.js", include_str!("script.js")),
    ("server.js", include_str!("server.js")),
    ("line.js", include_str!("line.js")),
    ("log.js", include_str!("log.js")),
    ("events.js", include_str!("events.js")),
    ("reason.js", include_str!("reason.js")),
    ("bands.js", include_str!("bands.js")),
    ("ring.js", include_str!("ring.js")),
    ("key.js", include_str!("key.js")),
    ("player.js", include_str!("player.js")),
    ("playground.js", include_str!("playground.js")),
    ("orders.js", include_str!("orders.js")),
    ("share.js", include_str!("share.js")),
    ("stage.js", include_str!("stage.js")),
    ("takes.js", include_str!("takes.js")),
    ("catalogue.js", include_str!("catalogue.js")),
    ("main.js", include_str!("main.js")),
];
