//! Parses jaas.conf, which holds the credentials of a Java program and the users it accepts
//! (`com.sun.security.auth.login.ConfigFile`).
//!
//! ```text
//! Server {                                                       // one section per login context
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     user_bob="secret";
//! };
//! ```

mod locate;

use super::error::{ConfigError, KeySource};
use super::system_properties::{EXPANDED_BYTES_MAX, PropertyError, SystemProperties};
use cli::text;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The system property that names the file.
pub const PROPERTY: &str = "java.security.auth.login.config";

/// The merged content of all JAAS files.
pub struct JaasConfig {
    /// The first file, for messages.
    pub path: PathBuf,
    pub sections: Vec<Section>,
}

/// A named section of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Section {
    pub name: String,
    pub modules: Vec<LoginModule>,
}

/// A login module and its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoginModule {
    /// The Java class name.
    pub class: String,
    pub options: Vec<(String, String)>,
    pub location: KeySource,
}

impl LoginModule {
    /// Returns an option's value. The last duplicate wins.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub fn is_enabled(&self, option: &str) -> bool {
        self.option(option).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Builds an error that is located at this module.
    pub fn error(&self, message: impl ToString) -> ConfigError {
        ConfigError::InvalidSetting {
            location: self.location.clone(),
            message: message.to_string(),
        }
    }
}

/// Reads the files that the JDK would read if [`PROPERTY`] is `location`. Returns `None` if there
/// are none.
pub fn read(
    location: Option<&str>,
    system: &SystemProperties,
) -> Result<Option<JaasConfig>, ConfigError> {
    let files = locate::locate(location, system)?;
    let properties = files.expands_properties.then_some(system);
    let mut sections: Vec<Section> = Vec::new();
    let mut names = BTreeSet::new();
    for path in &files.paths {
        let error = |reason| ConfigError::File { path: path.clone(), reason };
        let bytes = text::read(path).map_err(|reason| error(reason.to_string()))?;
        for section in parse(path, &String::from_utf8_lossy(&bytes), properties)? {
            if !names.insert(section.name.clone()) {
                return Err(error(format!(
                    "section {} is defined twice; remove one definition",
                    section.name
                )));
            }
            sections.push(section);
        }
    }
    Ok(files.paths.into_iter().next().map(|path| JaasConfig { path, sections }))
}

fn parse(
    path: &Path,
    text: &str,
    properties: Option<&SystemProperties>,
) -> Result<Vec<Section>, ConfigError> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let parse = |has_quirks| {
        sections(Reader { path, properties, rest: &text, line: 1, expanded_bytes: 0, has_quirks })
    };
    // The quirks hide the cause of a syntax error, so the first attempt provides the message.
    parse(false).or_else(|error| parse(true).map_err(|_| error))
}

fn sections(mut reader: Reader<'_>) -> Result<Vec<Section>, ConfigError> {
    let mut sections = Vec::new();
    while let Some(word) = reader.next()? {
        let name = match word {
            Token::Word(name) => name,
            Token::Symbol(symbol) if reader.has_quirks => symbol.to_string(),
            Token::Symbol(_) => return Err(reader.expected("a section name")),
        };
        reader.symbol('{', &format!("{{ after {name}"))?;
        let mut modules = Vec::new();
        loop {
            match reader.next()? {
                Some(Token::Symbol('}')) => break,
                Some(Token::Word(class)) => modules.push(reader.module(class)?),
                _ => return Err(reader.expected("a login module or }")),
            }
        }
        reader.symbol(';', "; after }")?;
        sections.push(Section { name, modules });
    }
    Ok(sections)
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Token {
    /// A quoted or unquoted word.
    Word(String),
    Symbol(char),
}

struct Reader<'a> {
    path: &'a Path,
    /// `None` disables `${name}` expansion.
    properties: Option<&'a SystemProperties>,
    rest: &'a str,
    line: usize,
    /// The total size of the values so far.
    expanded_bytes: usize,
    /// As in Java, the end of a line closes a quote, non-ASCII spaces are letters, and any token
    /// can name a section.
    has_quirks: bool,
}

impl Reader<'_> {
    /// Parses the control flag and options that follow a module's class name. Syntax errors quote
    /// no input, which may be part of a password.
    fn module(&mut self, class: String) -> Result<LoginModule, ConfigError> {
        const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
        let location = self.location();
        match self.next()? {
            Some(Token::Word(flag))
                if FLAGS.iter().any(|known| flag.eq_ignore_ascii_case(known)) => {}
            _ => {
                return Err(self.expected(
                    "required, requisite, sufficient or optional after the login module",
                ));
            }
        }
        let mut options = Vec::new();
        loop {
            match self.next()? {
                Some(Token::Symbol(';')) => return Ok(LoginModule { class, options, location }),
                Some(Token::Word(key)) => {
                    self.symbol(
                        '=',
                        "= after the option name; values with spaces or symbols need quotes",
                    )?;
                    let Some(Token::Word(value)) = self.next()? else {
                        return Err(self.expected(&format!("a quoted value for {key}")));
                    };
                    let value =
                        self.expand(value).map_err(|reason| ConfigError::InvalidSetting {
                            location: self.location(),
                            message: format!("{key}: {reason}"),
                        })?;
                    options.push((key, value));
                }
                _ => {
                    return Err(self.expected(
                        "an option such as user_bob=\"password\", or ; after the last option",
                    ));
                }
            }
        }
    }

    fn expand(&mut self, value: String) -> Result<String, PropertyError> {
        let Some(properties) = self.properties else { return Ok(value) };
        if value.is_empty() {
            return Ok(value);
        }
        let expanded = properties.expand(&value)?;
        self.expanded_bytes += expanded.len();
        if self.expanded_bytes > EXPANDED_BYTES_MAX {
            return Err(PropertyError::LongExpansion);
        }
        if expanded.is_empty() { Err(PropertyError::EmptyExpansion(value)) } else { Ok(expanded) }
    }

    fn symbol(&mut self, symbol: char, description: &str) -> Result<(), ConfigError> {
        if self.next()? == Some(Token::Symbol(symbol)) {
            Ok(())
        } else {
            Err(self.expected(description))
        }
    }

    fn location(&self) -> KeySource {
        KeySource::Line(self.path.to_owned(), self.line)
    }

    fn expected(&self, description: &str) -> ConfigError {
        ConfigError::InvalidSetting {
            location: self.location(),
            message: format!("expected {description}"),
        }
    }

    fn next(&mut self) -> Result<Option<Token>, ConfigError> {
        self.skip();
        let Some(first) = self.rest.chars().next() else { return Ok(None) };
        match first {
            '"' | '\'' => self.quoted(first).map(|word| Some(Token::Word(word))),
            _ if self.is_word_char(first) => {
                let end = self.rest.find(|ch| !self.is_word_char(ch)).unwrap_or(self.rest.len());
                let (word, rest) = self.rest.split_at(end);
                self.rest = rest;
                Ok(Some(Token::Word(word.to_owned())))
            }
            symbol => {
                self.rest = &self.rest[symbol.len_utf8()..];
                Ok(Some(Token::Symbol(symbol)))
            }
        }
    }

    /// Skips whitespace and comments.
    fn skip(&mut self) {
        loop {
            let text = self.rest.trim_start_matches(|ch| self.is_space(ch));
            let end = if let Some(comment) = text.strip_prefix("/*") {
                comment.find("*/").map_or(text.len(), |end| end + 4)
            } else if text.starts_with('/') {
                // For Java's `StreamTokenizer`, a single slash also starts a comment.
                text.find('\n').unwrap_or(text.len())
            } else {
                0
            };
            let rest = &text[end..];
            let skipped = &self.rest[..self.rest.len() - rest.len()];
            self.line += skipped.matches('\n').count();
            self.rest = rest;
            if end == 0 {
                return;
            }
        }
    }

    /// Parses a quoted string with Java's escapes.
    fn quoted(&mut self, quote: char) -> Result<String, ConfigError> {
        let mut word = String::new();
        let mut chars = self.rest[1..].char_indices().peekable();
        while let Some((at, ch)) = chars.next() {
            match ch {
                '\n' if self.has_quirks => {
                    self.rest = &self.rest[at + 1..];
                    return Ok(word);
                }
                '\n' => break,
                '\\' => match chars.next() {
                    Some((_, 'n')) => word.push('\n'),
                    Some((_, 't')) => word.push('\t'),
                    Some((_, 'r')) => word.push('\r'),
                    Some((_, 'a')) => word.push('\x07'),
                    Some((_, 'b')) => word.push('\x08'),
                    Some((_, 'v')) => word.push('\x0b'),
                    Some((_, 'f')) => word.push('\x0c'),
                    Some((_, first @ '0'..='7')) => {
                        let digits =
                            std::iter::from_fn(|| chars.next_if(|(_, digit)| digit.is_digit(8)));
                        let digits = digits.take(if first <= '3' { 2 } else { 1 });
                        word.push(
                            digits
                                .fold(first as u8 - b'0', |code, (_, digit)| {
                                    code * 8 + (digit as u8 - b'0')
                                })
                                .into(),
                        );
                    }
                    Some((_, '\n')) => {
                        self.line += 1;
                        word.push('\n');
                    }
                    None => break,
                    Some((_, ch)) => word.push(ch),
                },
                ch if ch == quote => {
                    self.rest = &self.rest[at + 2..];
                    return Ok(word);
                }
                ch => word.push(ch),
            }
        }
        Err(self.expected(&format!("a closing {quote} before the end of the line")))
    }

    fn is_space(&self, ch: char) -> bool {
        ch <= ' ' || (ch.is_whitespace() && !self.has_quirks)
    }

    fn is_word_char(&self, ch: char) -> bool {
        ch.is_alphanumeric() || (ch >= '\u{a0}' && !self.is_space(ch)) || "_-$*.".contains(ch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Vec<Section>, String> {
        parse(Path::new("jaas.conf"), text, None).map_err(|error| error.to_string())
    }

    #[test]
    fn parses_typical_file() {
        let text = "/* who may\n log in */\nServer {\n  org.apache.X required // the only one\n  \
             user_bob=\"a \\\"b\\\" ; c\"\r\n  debug=true;\n};\n\nClient { Y optional; Z Required \
             k='v'; };";
        let module = |class: &str, line, options: &[(&str, &str)]| LoginModule {
            class: class.to_owned(),
            options: options
                .iter()
                .map(|&(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
            location: KeySource::Line("jaas.conf".into(), line),
        };
        let server =
            vec![module("org.apache.X", 4, &[("user_bob", "a \"b\" ; c"), ("debug", "true")])];
        let client = vec![module("Y", 9, &[]), module("Z", 9, &[("k", "v")])];
        let sections = [("Server", server), ("Client", client)]
            .map(|(name, modules)| Section { name: name.to_owned(), modules });
        assert_eq!(parsed(text), Ok(sections.to_vec()));
        assert_eq!(parsed(" // nothing"), Ok(vec![]));
    }

    #[test]
    fn syntax_error_reports_line_and_expected_token() {
        for (text, error) in [
            ("Server\n  X required;\n};", "jaas.conf, line 2: expected { after Server"),
            (
                "Server {\n  X\n  user_a=\"b\";\n};",
                "jaas.conf, line 3: expected required, requisite, sufficient or optional after the \
                 login module",
            ),
            (
                "Server {\n X required\n user_a=\"b\"\n};",
                "jaas.conf, line 4: expected an option such as user_bob=\"password\", or ; after \
                 the last option",
            ),
            (
                "Server { X required user_a=\"b; };\n",
                "jaas.conf, line 1: expected a closing \" before the end of the line",
            ),
            (
                "Server { X required user_a=; };",
                "jaas.conf, line 1: expected a quoted value for user_a",
            ),
            ("Server { X required; }", "jaas.conf, line 1: expected ; after }"),
            ("Server { X required;", "jaas.conf, line 1: expected a login module or }"),
            ("{", "jaas.conf, line 1: expected a section name"),
        ] {
            assert_eq!(parsed(text), Err(error.to_owned()), "{text}");
        }
    }

    #[test]
    fn accepts_quirks_of_java_tokenizer() {
        let sections = parsed("# { }; S { X required a=\"open\n b=c\u{a0}d; };").unwrap();
        let module = &sections[1].modules[0];
        assert_eq!((module.option("a"), module.option("b")), (Some("open"), Some("c\u{a0}d")));
    }

    #[test]
    fn syntax_error_does_not_reveal_password() {
        for password in ["a secret", "a;secret", "\"a\"secret"] {
            assert!(
                !parsed(&format!("S {{ X required password={password}; }};"))
                    .unwrap_err()
                    .contains("secret")
            );
        }
    }

    #[test]
    fn comments_and_escapes_match_java_tokenizer() {
        let sections = parsed(
            "S { X required /*/ a=x /**/ / b=x\r c=\"\\101\\477\\0\\a\\b\\f\\v\\u0041\" d=a€; \
             };\x1a",
        )
        .unwrap();
        let expected = [("c", "A'7\0\x07\x08\x0c\x0bu0041"), ("d", "a€")];
        assert_eq!(
            sections[0].modules[0].options,
            expected.map(|(key, value)| (key.to_owned(), value.to_owned()))
        );
    }

    #[test]
    fn expansion_is_limited_for_the_whole_file() {
        let mut properties = SystemProperties::default();
        properties.define("a".to_owned(), Ok("x".repeat(EXPANDED_BYTES_MAX / 2)));
        let expands = |options: &str| {
            let text = format!("Server {{ X required {options}; }};");
            parse(Path::new("jaas.conf"), &text, Some(&properties)).is_ok()
        };
        assert!(expands("k='${a}' l='${a}'"));
        assert!(!expands("k='${a}' l='${a}' m='${a}'") && !expands("k='${a}${a}${a}'"));
    }
}
