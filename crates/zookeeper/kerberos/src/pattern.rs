//! Java's regular expressions (`java.util.regex.Pattern`), translated where the library's syntax
//! differs.

use crate::RuleError;
use fancy_regex::Regex;
use std::fmt::Write as _;
use std::iter::Peekable;
use std::str::Chars;

/// Java's POSIX classes, which cover only ASCII. `\p{Lower}` is `[:lower:]`.
const POSIX_CLASSES: [&str; 13] = [
    "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank",
    "Cntrl", "XDigit", "Space",
];

/// Compiles a pattern that matches anywhere in a text.
pub(crate) fn compile(pattern: &str) -> Result<Regex, RuleError> {
    build(pattern, &translate(pattern))
}

/// Compiles a pattern that must match an entire text (Java: `Matcher.matches`).
pub(crate) fn compile_anchored(pattern: &str) -> Result<Regex, RuleError> {
    compile(pattern)?;
    build(pattern, &format!("^(?:{})$", translate(pattern)))
}

fn build(pattern: &str, translated: &str) -> Result<Regex, RuleError> {
    Regex::new(translated)
        .map_err(|error| RuleError::Pattern { pattern: pattern.to_owned(), error: Box::new(error) })
}

fn translate(pattern: &str) -> String {
    let mut rest = pattern.chars().peekable();
    let mut output = String::new();
    let mut class_depth = 0_u32;
    while let Some(character) = rest.next() {
        match character {
            '\\' => translate_escape(&mut rest, &mut output),
            '[' => {
                class_depth += 1;
                output.push('[');
                output.extend(rest.next_if_eq(&'^'));
                // A leading `]` is a member. Java has no `[:name:]`.
                rest.next_if(|next| matches!(next, ']' | ':'))
                    .into_iter()
                    .for_each(|member| literal(member, &mut output));
            }
            ']' if class_depth > 0 => {
                class_depth -= 1;
                output.push(']');
            }
            // Within a class, the library reads `--` and `~~` as set operations.
            '-' if class_depth > 0 && output.ends_with('-') => literal('-', &mut output),
            // Java's flag for Unicode classes would make the library's quantifiers lazy.
            'U' if class_depth == 0 && output.ends_with("(?") => output.push('u'),
            '~' => literal('~', &mut output),
            _ => output.push(character),
        }
    }
    output
}

fn translate_escape(rest: &mut Peekable<Chars<'_>>, output: &mut String) {
    let Some(escaped) = rest.next() else { return output.push('\\') };
    match escaped {
        'Q' => {
            while let Some(character) = rest
                .next()
                .filter(|&character| character != '\\' || rest.next_if_eq(&'E').is_none())
            {
                literal(character, output);
            }
        }
        '0' => {
            let mut code = 0;
            for _ in 0..3 {
                let Some(digit) = rest.next_if(|digit| digit.is_digit(8) && code < 0o40) else {
                    break;
                };
                code = code * 8 + (digit as u8 - b'0');
            }
            literal(code.into(), output);
        }
        'c' => {
            rest.next().into_iter().for_each(|letter| literal((letter as u8 ^ 0x40).into(), output))
        }
        'p' | 'P' if rest.next_if_eq(&'{').is_some() => {
            let name: String = rest.by_ref().take_while(|&character| character != '}').collect();
            let negation = if escaped == 'P' { "^" } else { "" };
            *output += &match name.as_str() {
                name if POSIX_CLASSES.contains(&name) => {
                    format!("[{negation}[:{}:]]", name.to_lowercase())
                }
                "javaLowerCase" => format!("[{negation}\\p{{Lowercase}}]"),
                "javaUpperCase" => format!("[{negation}\\p{{Uppercase}}]"),
                "javaWhitespace" => format!("[{negation}\\s]"),
                name => format!("[{negation}\\p{{{}}}]", name.strip_prefix("Is").unwrap_or(name)),
            };
        }
        // These classes cover only ASCII in Java.
        'd' | 'D' | 'w' | 'W' | 's' | 'S' | 'h' | 'H' => {
            let members = match escaped.to_ascii_lowercase() {
                'd' => "digit",
                'w' => "word",
                's' => "space",
                _ => "blank",
            };
            let _ = write!(
                output,
                "[{}[:{members}:]]",
                if escaped.is_ascii_uppercase() { "^" } else { "" }
            );
        }
        _ if escaped.is_ascii_alphanumeric() => output.extend(['\\', escaped]),
        // The library gives a meaning to some escaped signs, such as `\<`.
        _ => literal(escaped, output),
    }
}

fn literal(character: char, output: &mut String) {
    let _ = write!(output, "\\x{{{:x}}}", u32::from(character));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_java() {
        for (pattern, matching, other) in [
            (r".*@\QA.B\E$", "x@A.B", "x@AxB"),
            (r"\Q[a\b", r"[a\b", "a"),
            (r"[\Qa-c\E]+", "a-c", "b"),
            (r"\p{Lower}\P{Alpha}\p{IsLatin}", "a1é", "é1é"),
            (r"[\w.]+\d", "a_.1", "é1"),
            (r"\<a\>\@\0101\cA", "<a>@A\x01", "a@A\x01"),
            (r"(?i)(?!root)(\w)\1\w*+", "aab", "abb"),
            (r"[a-z&&[^b]][]x]", "a]", "bx"),
            (r"[[:a:]]", ":", "b"),
            (r"(?U)(?>a+)b", "aab", "b"),
            ("a|ab", "ab", "abc"),
        ] {
            let regex = compile_anchored(pattern).unwrap();
            assert_eq!(
                [matching, other].map(|text| regex.is_match(text).unwrap()),
                [true, false],
                "{pattern}"
            );
        }
    }
}
