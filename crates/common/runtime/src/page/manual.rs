//! Renders `docs/problems.md`, to which the findings link. It is embedded because members often
//! have no internet access.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, TextMergeStream};

const SOURCE: &str = include_str!("../../../../../docs/problems.md");

const HEAD: &str = r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Quorate manual</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="page.css">
</head>
<body class="manual">
"#;

pub(super) fn html() -> String {
    format!("{HEAD}{}</body>\n</html>\n", render(SOURCE))
}

fn render(markdown: &str) -> String {
    let mut parser =
        TextMergeStream::new(Parser::new_ext(markdown, Options::ENABLE_TABLES)).peekable();
    let mut events = Vec::new();
    let mut other_page = None;
    while let Some(mut event) = parser.next() {
        if let (Event::Start(Tag::Heading { id, .. }), Some(Event::Text(title))) =
            (&mut event, parser.peek())
        {
            *id = Some(title.to_lowercase().replace(' ', "-").into());
        }
        match event {
            // The other pages of the manual are not embedded, so a link to one becomes its path.
            Event::Start(Tag::Link { dest_url, .. }) if !dest_url.starts_with('#') => {
                other_page = Some(format!("docs/{dest_url}"))
            }
            Event::End(TagEnd::Link) => match other_page.take() {
                Some(path) => events.extend([
                    Event::Text(" (".into()),
                    Event::Code(path.into()),
                    Event::Text(")".into()),
                ]),
                None => events.push(event),
            },
            _ => events.push(event),
        }
    }
    let mut html = String::new();
    pulldown_cmark::html::push_html(&mut html, events.into_iter());
    html
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_escaped_and_only_local_targets_are_links() {
        assert_eq!(
            render("See `<b>`, [a](#a) & [b](b.md#c)."),
            "<p>See <code>&lt;b&gt;</code>, <a href=\"#a\">a</a> &amp; b \
             (<code>docs/b.md#c</code>).</p>\n"
        );
    }
}
