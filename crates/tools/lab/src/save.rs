//! Exports a recording as a standalone HTML file that works offline.

use super::browser;
use super::recording::Recording;
use serde::{Deserialize, Serialize};

/// A saved recording, and the user's position in it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedRecording {
    pub(crate) film: Recording,
    pub(crate) title: BilingualRecordingTitle,
    pub(crate) take: usize,
    /// `None` opens the recording at its playback error.
    pub step: Option<usize>,
    #[serde(default)]
    pub(crate) moment: Option<usize>,
    pub(crate) lang: DisplayLanguage,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BilingualRecordingTitle {
    pub(crate) en: String,
    pub(crate) zh: String,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DisplayLanguage {
    En,
    Zh,
}

/// Content security policy that blocks all network access.
const POLICY: &str = "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; script-src \
     'unsafe-inline'; style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action \
     'none'\">";
const STYLE: &str = "<link rel=\"stylesheet\" href=\"/page.css\">";
const MODULE: &str = "<script type=\"module\" src=\"/main.js\"></script>";

/// Renders the page with its styles, scripts and recording inlined.
pub(crate) fn page(saved: &SavedRecording) -> String {
    let json = serde_json::to_string(saved).expect("serialize to JSON");
    // The HTML parser closes a script at `</script>`, even inside a string, so escape `<` in the
    // JSON.
    let json = json.replace('<', "\\u003c");
    let file = |name: &str| {
        browser::FILES.iter().find(|(file, _)| *file == name).map_or("", |(_, text)| text)
    };
    let index = file("index.html");
    let (before, rest) = index.split_once(STYLE).expect("index.html links the stylesheet");
    let (between, after) = rest.split_once(MODULE).expect("index.html loads main.js");
    let style = file("page.css");
    let script = bundle_modules();
    format!(
        "{before}{POLICY}\n<style>\n{style}</style>{between}<script type=\"application/json\" \
         id=\"kept\">{json}</script>\n<script type=\"module\">\n{script}</script>{after}"
    )
}

/// Concatenates all JavaScript modules. They must be listed in dependency order and have unique
/// top-level names.
fn bundle_modules() -> String {
    let mut script = String::new();
    for (_, text) in browser::FILES.iter().filter(|(name, _)| name.ends_with(".js")) {
        let mut in_import = false;
        for line in text.lines() {
            in_import |= line.starts_with("import ");
            if !in_import {
                script += line.strip_prefix("export ").unwrap_or(line);
                script.push('\n');
            }
            in_import &= !line.ends_with("\";");
        }
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(text: &str) -> SavedRecording {
        let json = format!(
            r#"{{"protocol":"raft","era":"term","takes":[],"fault":{{"take":0,"step":0,"broken":false,"text":{text:?}}}}}"#
        );
        let saved = format!(
            r#"{{"film":{json},"title":{{"en":{text:?},"zh":""}},"take":0,"step":null,"lang":"en"}}"#
        );
        serde_json::from_str(&saved).expect("valid recording")
    }

    #[test]
    fn user_input_is_escaped() {
        let plain = page(&saved("x"));
        for input in [
            "</script><script>alert(1)</script>",
            "<!--<script>",
            "</SCRIPT >",
            "<img src=x onerror=alert(1)>",
        ] {
            let page = page(&saved(input));
            assert_eq!(
                page.matches('<').count(),
                plain.matches('<').count(),
                "{input} injected a tag"
            );
            let begin =
                page.find("id=\"kept\">").expect("embedded recording") + "id=\"kept\">".len();
            let json =
                &page[begin..begin + page[begin..].find("</script>").expect("closing script tag")];
            let parsed: SavedRecording = serde_json::from_str(json).expect("valid JSON");
            assert_eq!(
                (
                    parsed.title.en.as_str(),
                    parsed.film.fault.expect("playback error").text.as_str()
                ),
                (input, input)
            );
        }
    }

    #[test]
    fn exported_file_is_self_contained() {
        let page = page(&saved("x"));
        assert!(
            !page.contains("src=\"/") && !page.contains("href=\"/"),
            "page references an external resource"
        );
        assert!(
            !page.lines().any(|line| line.starts_with("import ") || line.starts_with("export ")),
            "modules are not fully bundled"
        );
        for (position, (name, text)) in browser::FILES.iter().enumerate() {
            for imported in
                text.split(" from \"./").skip(1).filter_map(|rest| rest.split('"').next())
            {
                assert!(
                    browser::FILES[..position].iter().any(|(file, _)| *file == imported),
                    "{name} must be listed after {imported}"
                );
            }
            assert!(
                !name.ends_with(".js") || !text.to_lowercase().contains("</script"),
                "{name} would close its enclosing script tag"
            );
        }
    }
}
