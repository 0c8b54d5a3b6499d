//! Renders `docs/problems.md`, to which the findings link. It is embedded because members often have no internet access.
//!
//! Only the Markdown of that page is supported: headings, paragraphs, code and links. Tables stay preformatted.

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
    let blocks: String = SOURCE.split("\n\n").map(block).collect();
    format!("{HEAD}{blocks}</body>\n</html>\n")
}

fn block(markdown: &str) -> String {
    let text = markdown.trim_matches('\n').replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
    match text.split_once(' ') {
        Some((marks @ ("#" | "##" | "###"), title)) => {
            let (level, id) = (marks.len(), title.to_lowercase().replace(' ', "-"));
            format!("<h{level} id=\"{id}\">{title}</h{level}>\n")
        }
        Some(("" | "|", _)) => format!("<pre>{text}</pre>\n"),
        _ => text.replace("\n- ", "\n\n- ").split("\n\n").map(paragraph).collect(),
    }
}

fn paragraph(text: &str) -> String {
    let spans: Vec<String> = text
        .split('`')
        .enumerate()
        .map(|(index, span)| if index & 1 == 1 { format!("<code>{span}</code>") } else { links(span) })
        .collect();
    format!("<p>{}</p>\n", spans.concat())
}

/// The other pages of the manual are not embedded, so a link to one becomes its path.
fn links(text: &str) -> String {
    let Some((before, label, target, after)) = split_link(text) else { return text.to_owned() };
    let after = links(after);
    if target.starts_with('#') {
        format!("{before}<a href=\"{target}\">{label}</a>{after}")
    } else {
        format!("{before}{label} (<code>docs/{target}</code>){after}")
    }
}

/// Splits `before[label](target)after`.
fn split_link(text: &str) -> Option<(&str, &str, &str, &str)> {
    let (left, right) = text.split_once("](")?;
    let (before, label) = left.rsplit_once('[')?;
    let (target, after) = right.split_once(')')?;
    Some((before, label, target, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_escaped_and_only_local_targets_are_links() {
        assert_eq!(
            block("See `<b>`, [a](#a) & [b](b.md#c)."),
            "<p>See <code>&lt;b></code>, <a href=\"#a\">a</a> &amp; b (<code>docs/b.md#c</code>).</p>\n"
        );
    }
}
