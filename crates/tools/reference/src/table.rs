//! Markdown tables.

/// Renders one table of settings per section. Settings that share an explanation share a row.
pub(super) fn sections(noun: &str, sections: Vec<(&str, Vec<[String; 2]>)>) -> String {
    let mut text = String::new();
    for (heading, settings) in sections {
        let mut rows: Vec<[String; 2]> = Vec::new();
        for [setting, support] in settings {
            let has_explanation = support.contains(':');
            match rows.iter_mut().find(|row| has_explanation && row[1] == support) {
                Some(row) => row[0] += &format!(", {setting}"),
                None => rows.push([setting, support]),
            }
        }
        text += &format!("\n## {heading}\n\n{}", table([noun, "support"], rows));
    }
    text
}

pub(super) fn table<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
    let rule = vec!["---"; N].join("|");
    let rows: String = rows.into_iter().map(|row| line(&row)).collect();
    format!("{}|{rule}|\n{rows}", line(&headings.map(str::to_owned)))
}

/// Formats `name` as inline code.
pub(super) fn code(name: &str) -> String {
    format!("`{name}`")
}
