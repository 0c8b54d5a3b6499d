//! Reads etcd's variables as systemd reads an `EnvironmentFile=` (systemd.exec(5), `env-file.c`).
//!
//! A shell may source the same file, so the common differences are warnings. They omit the values,
//! which may be secret.
//!
//! Libraries for `.env` files follow other rules than systemd, and cannot report these differences.

use anyhow::{bail, ensure};
use cli::text::{SETTINGS_MAX, too_many_settings};
use std::collections::{BTreeMap, BTreeSet};
use std::str::Chars;

/// The variable in which Debian's services keep flags.
const DAEMON_ARGS: &str = "DAEMON_ARGS";
/// Maximum size of a variable that Linux passes to a process (`MAX_ARG_STRLEN` with 4 KiB pages).
const VALUE_BYTES_MAX: usize = 128 << 10;
const LINE_ENDS: [char; 2] = ['\n', '\r'];
const BLANKS: [char; 2] = [' ', '\t'];
const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];

const BYTE_ORDER_MARK: &str =
    "ignored, because a byte order mark precedes it; save the file as UTF-8 without one";
const NO_BREAK_SPACE: &str = "ignored, because a no-break space precedes it; remove that character";
const EXPORT: &str = "checked, but systemd ignores a line with `export`; remove `export` unless a shell reads the \
     file";
const AFTER_COMMENT: &str =
    "systemd before 254 ignores it, because the comment above ends with a backslash; remove that";
const INLINE_COMMENT: &str = "systemd reads `#` and the text after it as part of the value; move the comment to its own \
     line";
const EXPANSION: &str = "systemd does not expand `$` or backticks, but a shell does; write the literal value in single \
     quotes";
const INNER_QUOTE: &str =
    "systemd keeps the quotes inside the value, but a shell removes them; quote the whole value";
const OPEN_QUOTE: &str =
    "a quote is not closed, so the value includes the rest of the file; close it";
const NO_VALUE: &str = "ignored, because the line has no `=`";

/// The variables of a file that configure etcd or its backup.
#[derive(Default)]
pub(super) struct EnvironmentFile {
    pub(super) variables: BTreeMap<String, String>,
    pub(super) warnings: Vec<String>,
    warned: BTreeSet<String>,
}

impl EnvironmentFile {
    /// Fails if systemd would reject the whole file, or if it has too many settings.
    pub(super) fn parse(bytes: &[u8]) -> anyhow::Result<EnvironmentFile> {
        if bytes.contains(&0) {
            bail!("systemd cannot read UTF-16 or NUL bytes; save the file as UTF-8");
        }
        let content = String::from_utf8_lossy(bytes);
        let is_utf8 = content.as_bytes() == bytes;
        let mut file = EnvironmentFile::default();
        if content.contains('\r') {
            let warning = "the file has CR line ends, which a shell keeps in the values, and systemd does \
                 not continue a line across CRLF; convert them to LF";
            file.warnings.push(warning.to_owned());
        }

        let mut rest: &str = &content;
        let mut continues_comment = false;
        while !rest.is_empty() {
            rest = rest.trim_start_matches(BLANKS);
            let (line, later_lines) = rest.split_once(LINE_ENDS).unwrap_or((rest, ""));
            let is_comment = line.starts_with(['#', ';']);
            if !is_comment && let Some((name, _)) = line.split_once('=') {
                let mut chars = rest[name.len() + 1..].chars();
                let mut value = Value::read(&mut chars);
                if !is_utf8
                    && [name, value.text.as_str()]
                        .iter()
                        .any(|text| text.contains(char::REPLACEMENT_CHARACTER))
                {
                    bail!(
                        "systemd rejects a file with invalid UTF-8 in an assignment; save the file \
                         as UTF-8",
                    );
                }
                value.ambiguities.extend(continues_comment.then_some(AFTER_COMMENT));
                file.assign(name.trim_end_matches(BLANKS), value);
                rest = chars.as_str();
            } else {
                if is_etcd_variable(line) {
                    file.warn(line.split([' ', '\t', ':']).next().unwrap_or_default(), NO_VALUE);
                }
                rest = later_lines;
            }
            continues_comment = is_comment && line.ends_with('\\');
        }
        ensure!(file.variables.len() <= SETTINGS_MAX, too_many_settings());
        for (name, value) in &file.variables {
            ensure!(value.len() <= VALUE_BYTES_MAX, "{name:.64} exceeds 128 KiB; shorten it");
        }
        Ok(file)
    }

    /// Splits `DAEMON_ARGS` as systemd does in `ExecStart=`.
    pub(super) fn flags(&self) -> Vec<String> {
        let mut chars = self.variables.get(DAEMON_ARGS).map_or("", String::as_str).chars();
        let mut flags = Vec::new();
        let mut flag: Option<String> = None;
        let mut quote = None;
        while let Some(next) = chars.next() {
            if quote.is_none() && WHITESPACE.contains(&next) {
                flags.extend(flag.take());
                continue;
            }
            let flag = flag.get_or_insert_default();
            match next {
                '\\' => flag.extend(chars.next()),
                '"' | '\'' if quote.is_none() => quote = Some(next),
                _ if quote == Some(next) => quote = None,
                _ => flag.push(next),
            }
        }
        flags.extend(flag);
        flags
    }

    fn assign(&mut self, written_name: &str, value: Value) {
        let unmarked = written_name.trim_start_matches(['\u{feff}', '\u{a0}']);
        let name = unmarked.trim_start_matches("export ").trim_start_matches(BLANKS);
        // An open quote in any variable hides the later ones.
        for ambiguity in value
            .ambiguities
            .into_iter()
            .filter(|&ambiguity| is_etcd_variable(name) || ambiguity == OPEN_QUOTE)
        {
            self.warn(name, ambiguity);
        }
        if !is_etcd_variable(name) && !name.starts_with("AWS_") {
            return;
        }

        if unmarked != written_name {
            let is_space = written_name.starts_with('\u{a0}');
            self.warn(name, if is_space { NO_BREAK_SPACE } else { BYTE_ORDER_MARK });
            return;
        }
        if name != unmarked {
            self.warn(name, EXPORT);
        }
        self.variables.insert(name.to_owned(), value.text);
    }

    fn warn(&mut self, name: &str, reason: &str) {
        let warning = format!("{name}: {reason}");
        if self.warned.insert(warning.clone()) {
            self.warnings.push(warning);
        }
    }
}

pub(super) fn is_etcd_variable(name: &str) -> bool {
    name.starts_with("ETCD_") || name == DAEMON_ARGS
}

/// Any number of quoted parts, then unquoted text up to the end of the line.
#[derive(Default)]
struct Value {
    text: String,
    ambiguities: Vec<&'static str>,
}

impl Value {
    fn read(chars: &mut Chars<'_>) -> Value {
        let mut value = Value::default();
        loop {
            let follows_blank = chars.as_str().starts_with(BLANKS);
            *chars = chars.as_str().trim_start_matches(BLANKS).chars();
            let Some(quote @ ('"' | '\'')) = chars.clone().next() else {
                value.read_unquoted(chars, follows_blank);
                return value;
            };
            chars.next();
            value.read_quoted(chars, quote);
        }
    }

    fn read_quoted(&mut self, chars: &mut Chars<'_>, quote: char) {
        while let Some(next) = chars.next() {
            match next {
                _ if next == quote => return,
                '\\' if quote == '"' => match chars.next() {
                    None | Some('\n') => {}
                    Some(escaped @ ('"' | '\\' | '$' | '`')) => self.text.push(escaped),
                    Some(other) => self.text.extend(['\\', other]),
                },
                '$' | '`' if quote == '"' => self.push_ambiguous(next, EXPANSION),
                _ => self.text.push(next),
            }
        }
        self.ambiguities.push(OPEN_QUOTE);
    }

    fn read_unquoted(&mut self, chars: &mut Chars<'_>, mut follows_blank: bool) {
        let mut trimmed_length = self.text.len();
        while let Some(next) = chars.next() {
            match next {
                '\n' | '\r' => break,
                '\\' => {
                    self.text.extend(chars.next().filter(|escaped| !LINE_ENDS.contains(escaped)))
                }
                '#' if follows_blank => self.push_ambiguous(next, INLINE_COMMENT),
                '$' | '`' => self.push_ambiguous(next, EXPANSION),
                '"' | '\'' => self.push_ambiguous(next, INNER_QUOTE),
                _ => self.text.push(next),
            }
            follows_blank = BLANKS.contains(&next);
            if !follows_blank {
                trimmed_length = self.text.len();
            }
        }
        self.text.truncate(trimmed_length);
    }

    fn push_ambiguous(&mut self, character: char, ambiguity: &'static str) {
        self.text.push(character);
        if !self.ambiguities.contains(&ambiguity) {
            self.ambiguities.push(ambiguity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_systemd_reads_them() {
        for (content, expected) in [
            (" ETCD_A = m 1 \n#ETCD_A=2\n;ETCD_A=3\nPATH=$PATH", "m 1"),
            ("ETCD_A=1\nETCD_A=\n", ""),
            ("ETCD_A=a#b\\ ", "a#b "),
            ("ETCD_A=a,\\\n b\n", "a, b"),
            ("ETCD_A=\"a,\\\nb\nETCD_B=c\"\n", "a,b\nETCD_B=c"),
            (r#"ETCD_A="\"\$\n #" '\$é ' "#, r#""$\n #\$é "#),
            ("\u{feff}# comment\nETCD_A=1", "1"),
        ] {
            let file = EnvironmentFile::parse(content.as_bytes()).unwrap();
            assert_eq!(file.variables.values().collect::<Vec<_>>(), [expected], "{content:?}");
            assert!(file.warnings.is_empty(), "{content:?}: {:?}", file.warnings);
        }
    }

    #[test]
    fn ambiguities_are_named() {
        for (content, expected, warning) in [
            ("ETCD_A=1 # one", Some("1 # one"), INLINE_COMMENT),
            ("ETCD_A=\"1\" # one", Some("1# one"), INLINE_COMMENT),
            ("# comment\rETCD_A=1\rETCD_B=2\r", Some("1"), "CR line ends"),
            ("ETCD_A=1,\\\r\n2\r\n", Some("1,"), "CR line ends"),
            ("\u{feff}ETCD_A=1", None, BYTE_ORDER_MARK),
            ("\u{a0}ETCD_A=1", None, NO_BREAK_SPACE),
            ("export ETCD_A='1'", Some("1"), EXPORT),
            ("# comment \\\nETCD_A=1", Some("1"), AFTER_COMMENT),
            ("ETCD_A=\"$HOST\"", Some("$HOST"), EXPANSION),
            ("ETCD_A=a=\"b\"", Some("a=\"b\""), INNER_QUOTE),
            ("OTHER='1\nETCD_A=1", None, OPEN_QUOTE),
            ("ETCD_A: 1", None, NO_VALUE),
        ] {
            let file = EnvironmentFile::parse(content.as_bytes()).unwrap();
            assert_eq!(file.variables.get("ETCD_A").map(String::as_str), expected, "{content:?}");
            assert!(
                matches!(&file.warnings[..], [only] if only.contains(warning)),
                "{content:?}: {:?}",
                file.warnings
            );
        }
    }

    #[test]
    fn only_comments_may_have_another_encoding() {
        assert!(EnvironmentFile::parse(b"\xff\xfeE\0T\0").is_err());
        assert!(EnvironmentFile::parse(b"OTHER=\xe9").is_err());
        assert!(EnvironmentFile::parse(b"# a=\xe9\nETCD_A=1").is_ok());
    }

    #[test]
    fn last_daemon_args_are_split_outside_quotes() {
        let file = EnvironmentFile::parse(
            b"DAEMON_ARGS=--old\nDAEMON_ARGS=\"--name='m 1' \\\n  --cors ''\"",
        )
        .unwrap();
        assert_eq!(file.flags(), ["--name=m 1", "--cors", ""]);
    }

    #[test]
    fn settings_are_limited() {
        let parse = |count| {
            let content: String = (0..count).map(|number| format!("ETCD_{number}=1\n")).collect();
            EnvironmentFile::parse(content.as_bytes())
        };
        assert!(parse(SETTINGS_MAX).is_ok());
        assert!(parse(SETTINGS_MAX + 1).is_err());
        let long = format!("ETCD_A={}", "x".repeat(VALUE_BYTES_MAX + 1));
        assert!(EnvironmentFile::parse(long.as_bytes()).is_err());
    }
}
