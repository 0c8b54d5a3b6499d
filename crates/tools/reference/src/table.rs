//! Markdown tables.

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
