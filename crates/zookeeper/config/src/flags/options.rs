//! Splits text into JVM options as the JDK does. Each option comes with the index of its first
//! character.

use super::super::error::{ConfigError, KeySource};

/// Splits a JDK variable or a VM options file: quotes group whitespace, and there are no escapes or
/// comments.
pub(super) fn split(
    text: &[char],
    source: impl Fn(usize) -> KeySource,
) -> Result<Vec<(usize, String)>, ConfigError> {
    let mut options = Vec::new();
    let mut current = None;
    let mut quote = None;
    for (at, &c) in text.iter().enumerate() {
        match quote {
            Some((_, open)) if c == open => quote = None,
            None if matches!(c, '"' | '\'') => quote = Some((at, c)),
            None if c.is_ascii_whitespace() => options.extend(current.take()),
            _ => current.get_or_insert((at, String::new())).1.push(c),
        }
    }
    if let Some((at, open)) = quote {
        return Err(ConfigError::InvalidSetting {
            location: source(at),
            message: format!("unmatched quote {open} in JVM options"),
        });
    }
    options.extend(current);
    Ok(options)
}

/// Splits an `@file` of the launcher: `#` starts a comment; quotes allow escapes and line
/// continuations, and end with the line.
pub(super) fn split_argument_file(text: &[char]) -> Vec<(usize, String)> {
    let mut options = Vec::new();
    let mut current = None;
    let mut quote = None;
    let mut chars = text.iter().copied().enumerate().peekable();
    while let Some((at, c)) = chars.next() {
        let mut push = |c| current.get_or_insert((at, String::new())).1.push(c);
        match (quote, c) {
            (_, '\n' | '\r') | (None, ' ' | '\t' | '\x0c') => {
                quote = None;
                options.extend(current.take());
            }
            (None, '#') => {
                // The launcher discards an option that a comment interrupts, so a password is never
                // cut short.
                current = None;
                while chars.next_if(|(_, c)| !matches!(c, '\n' | '\r')).is_some() {}
            }
            (None, '"' | '\'') => quote = Some(c),
            (Some(open), _) if c == open => quote = None,
            (Some(_), '\\') => match chars.next().map(|(_, c)| c) {
                Some('\n' | '\r') | None => {
                    while chars.next_if(|(_, c)| c.is_ascii_whitespace()).is_some() {}
                }
                Some('n') => push('\n'),
                Some('r') => push('\r'),
                Some('t') => push('\t'),
                Some('f') => push('\x0c'),
                Some(c) => push(c),
            },
            _ => push(c),
        }
    }
    options.extend(current);
    options
}
