//! Runs the incident tests on real processes and tabulates the diagnoses of `quorate why`.

use crate::shell::metadata;
use crate::stages::TestResults;
use crate::test_run::cargo_test;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Runs all incidents. A seed varies the affected members and the durations, and adds load.
pub(crate) fn incidents(seed: Option<&str>, binary: Option<&Path>) -> Result<TestResults> {
    crate::peers::fetch()?;
    let target = metadata()?["target_directory"]
        .as_str()
        .map(PathBuf::from)
        .context("cargo metadata has no target_directory")?;
    let report = target.join("incidents.tsv");
    let context = || report.display().to_string();
    match fs::remove_file(&report) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(error).with_context(context);
        }
        _ => {}
    }
    let path =
        report.to_str().with_context(|| format!("path {} is not valid UTF-8", report.display()))?;
    let mut variables = vec![("QUORATE_INCIDENTS_REPORT", path)];
    variables.extend(seed.map(|seed| ("QUORATE_INCIDENTS_SEED", seed)));
    let binary = binary.map(Path::to_string_lossy);
    variables.extend(binary.as_deref().map(|binary| (crate::dist::BINARY_ENV, binary)));
    let results = cargo_test(
        &["--workspace", "--test", "processes"],
        &["--include-ignored", "incidents::"],
        &variables,
    )?;
    let rows = fs::read_to_string(&report).with_context(context)?;
    println!(
        "\nDiagnoses by `quorate why`{}:\n\n{}",
        seed.map_or_else(String::new, |seed| format!(", QUORATE_INCIDENTS_SEED={seed}")),
        table(&rows)
    );
    Ok(results)
}

/// Sorts and aligns the rows that the tests wrote, and counts the correct diagnoses.
fn table(rows: &str) -> String {
    let mut rows: Vec<Vec<&str>> = rows.lines().map(|row| row.split('\t').collect()).collect();
    rows.sort_unstable();
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(|cell| cell.chars().count())
            .max()
            .unwrap_or(0)
    };
    let widths = [width(0), width(1), width(2)];
    let mut table = String::new();
    for row in &rows {
        let cells: Vec<String> = row
            .iter()
            .enumerate()
            .map(|(column, cell)| format!("{cell:<0$}", widths.get(column).copied().unwrap_or(0)))
            .collect();
        table += &format!("{}\n", cells.join("  ").trim_end());
    }
    let correct = rows.iter().filter(|row| row.get(2) == Some(&"right")).count();
    table + &format!("\n{correct} of {} correct\n", rows.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_counts_correct_diagnoses() {
        let rows = "etcd: two\t[Paused]\tWRONG\tWhy: it was killed.\netcd: one\t[Killed]\tright\tWhy: it \
             was killed.\n";
        let expected = "etcd: one  [Killed]  right  Why: it was killed.\netcd: two  [Paused]  WRONG  Why: it \
             was killed.\n\n1 of 2 correct\n";
        assert_eq!(table(rows), expected);
    }
}
