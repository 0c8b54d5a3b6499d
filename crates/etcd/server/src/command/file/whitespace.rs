//! Adds the whitespace that YAML 1.2 requires and etcd's parser does not: a space after `:` and before `#`, and the indentation of
//! a list or quoted string that spans lines.

use saphyr_parser::{Parser, ScanError};

/// Maximum number of repairs. Each parses the file again.
const REPAIRS_MAX: usize = 1000;

/// Changes `text` only where the parser rejects it. Other errors remain, on the same lines.
pub(super) fn repair(mut text: String) -> String {
    for _ in 0..REPAIRS_MAX {
        let error = Parser::new_from_str(&text).find_map(Result::err);
        match error.and_then(|error| repair_error(&text, &error)) {
            Some(repaired) => text = repaired,
            None => break,
        }
    }
    text
}

fn repair_error(text: &str, error: &ScanError) -> Option<String> {
    let line: usize = text.split_inclusive('\n').take(error.marker().line().checked_sub(1)?).map(str::len).sum();
    let (before, after) = text.split_at(line + text[line..].char_indices().nth(error.marker().col())?.0);
    match error.info() {
        "':' must be followed by a valid YAML whitespace"
        | "comments must be separated from other tokens by whitespace"
        | "invalid indentation"
        | "invalid indentation in flow construct" => Some(format!("{before} {after}")),
        "invalid indentation in quoted scalar" => {
            let (quoted, rest) = after.split_at(closing_quote(after)?);
            Some(format!("{before}{}{rest}", quoted.replace('\n', "\n ")))
        }
        _ => None,
    }
}

/// Returns the offset of the quote that ends the string at the start of `text`.
fn closing_quote(text: &str) -> Option<usize> {
    let (bytes, mut offset) = (text.as_bytes(), 1);
    loop {
        offset += match (bytes.first()?, bytes.get(offset..)?) {
            (b'"', [b'\\', ..]) | (b'\'', [b'\'', b'\'', ..]) => 2,
            (b'"', [b'"', ..]) | (b'\'', [b'\'', ..]) => return Some(offset),
            _ => 1,
        };
    }
}
