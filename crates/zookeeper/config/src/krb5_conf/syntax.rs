//! Translates a krb5.conf that Java accepts into the stricter syntax of the Kerberos library.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

#[derive(Default)]
pub(super) struct Translation {
    pub(super) text: String,
    /// Whether the library would reject or misread the original.
    pub(super) is_needed: bool,
    visited: BTreeSet<PathBuf>,
    /// The previous key, if it had no value. A `{` may follow on a later line.
    open_key: Option<String>,
}

/// Translates the readable ones of `files`, with those that they include.
pub(super) fn translate<'a>(files: impl Iterator<Item = &'a Path>) -> Translation {
    let mut translation = Translation::default();
    files.for_each(|file| translation.add_file(file));
    translation
}

impl Translation {
    fn add_file(&mut self, path: &Path) {
        // Reading a pipe would leave nothing for the library.
        if !path.is_file() {
            return;
        }
        // A file may include itself under any number of names.
        if !path.canonicalize().is_ok_and(|path| self.visited.insert(path)) {
            return;
        }
        let Ok(bytes) = cli::text::read(path) else { return };
        let text = String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
        self.is_needed |= text.contains('\r')
            || path.metadata().is_ok_and(|file| file.len() != bytes.len() as u64);
        let mut section: Option<String> = None;
        for raw in text.split(['\r', '\n']) {
            let line = raw.trim();
            if let Some(included) = included_files(line) {
                self.is_needed |= raw != raw.trim_start();
                let length = self.text.len();
                included.iter().for_each(|file| self.add_file(file));
                if self.text.len() > length {
                    self.text += section.as_deref().unwrap_or_default();
                }
            } else if let Some((name, rest)) =
                line.strip_prefix('[').and_then(|rest| rest.split_once(']'))
            {
                let header = format!("[{}]{rest}", name.trim().to_lowercase());
                // The library skips everything before the first header that starts a line.
                self.is_needed |= header != if section.is_none() { raw.trim_end() } else { line };
                self.text += section.insert(header + "\n");
            } else if section.is_some() && !line.is_empty() && !line.starts_with(['#', ';']) {
                self.add_relation(line);
            }
        }
    }

    fn add_relation(&mut self, line: &str) {
        if let (Some(key), Some(rest)) = (self.open_key.take(), line.strip_prefix('{')) {
            self.text += &format!("{key} = {{\n");
            return Some(rest.trim())
                .filter(|rest| !rest.is_empty())
                .into_iter()
                .for_each(|rest| self.add_relation(rest));
        }
        let Some((key, value)) =
            line.split_once('=').map(|(key, value)| (key.trim(), value.trim()))
        else {
            self.text += &format!("{line}\n");
            return;
        };
        // Java ignores a value that it cannot use, whereas the library rejects the whole file.
        let comment =
            [" #", "\t#", " ;", "\t;"].into_iter().filter_map(|start| value.find(start)).min();
        let comment = if value.starts_with(['"', '\'']) { None } else { comment };
        let value = comment.map_or(value, |start| value[..start].trim_end());
        let is_unusable =
            key.is_empty() || key.contains(char::is_whitespace) && value != "{" || value.is_empty();
        self.is_needed |= comment.is_some() || is_unusable;
        if is_unusable {
            self.open_key = value.is_empty().then(|| key.to_owned());
            return;
        }
        let unquote = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
        let values: Vec<&str> = match unquote('\'') {
            _ if key == "kdc" => {
                let hosts =
                    value.split([' ', '\t', ',', '"', '\'']).filter(|host| !host.is_empty());
                hosts.take_while(|host| !host.starts_with(['#', ';'])).collect()
            }
            Some(unquoted) => vec![unquoted.trim()],
            None => vec![value],
        };
        self.is_needed |= values != [value];
        self.text.extend(values.iter().map(|value| format!("{key} = {value}\n")));
    }
}

/// If the line is a directive: the files that it names.
fn included_files(line: &str) -> Option<Vec<PathBuf>> {
    let (directive, path) = line
        .split_once([' ', '\t'])
        .map(|(directive, path)| (directive, Path::new(path.trim())))?;
    if directive != "includedir" {
        return (directive == "include").then(|| vec![path.to_owned()]);
    }
    let is_plain =
        |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    let is_included =
        |name: &str| is_plain(name) || !name.starts_with('.') && name.ends_with(".conf");
    let entries = path
        .read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| is_included(&entry.file_name().to_string_lossy()));
    Some(entries.map(|entry| entry.path()).collect::<BTreeSet<_>>().into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str =
        "[libdefaults]\ndefault_realm = R\n[realms]\nR = {\nkdc = a\nkdc = b:88\n}\n";

    #[test]
    fn only_what_the_library_would_misread_needs_translation() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("main.cfg");
        let included = directory.path().join("realms.conf");
        let (defaults, realms) = CLEAN.split_at(CLEAN.find("[realms]").unwrap());
        std::fs::write(included, defaults.replace("libdefaults", "LibDefaults")).unwrap();
        for (text, is_needed) in [
            (format!("# comment\n{}", CLEAN.replace('\n', " \r\n  ")), false),
            (format!("  {CLEAN}"), true),
            (format!("\u{feff}{CLEAN}"), true),
            (CLEAN.replace('\n', "\r"), true),
            (CLEAN.replace("[realms]", "[ Realms ]"), true),
            (CLEAN.replace("= R", "= 'R'"), true),
            (CLEAN.replace("a\nkdc = b", "a b"), true),
            (CLEAN.replace(" {\nkdc", "\n{ kdc"), true),
            (CLEAN.replace(" {", "\n# comment\n\n{"), true),
            (CLEAN.replace("}", "admin_server =\n}"), true),
            (CLEAN.replace("= R", "= R # comment\nticket lifetime = 1\n= 2"), true),
            (format!("includedir {}\n{realms}", directory.path().display()), true),
        ] {
            std::fs::write(&file, &text).unwrap();
            let translation = translate([file.as_path()].into_iter());
            assert_eq!(
                (translation.text.as_str(), translation.is_needed),
                (CLEAN, is_needed),
                "{text}"
            );
        }
    }
}
