//! The JVM's system properties, and the expansion of `${name}` in its security configuration (JDK: `PropertyExpander`).

use std::collections::BTreeMap;

/// Values by name. An error explains why a value cannot be determined without running a script.
#[derive(Clone, Debug, Default)]
pub struct SystemProperties(BTreeMap<String, Result<String, String>>);

impl SystemProperties {
    pub fn define(&mut self, name: String, value: Result<String, String>) {
        self.0.insert(name, value);
    }

    /// Defines a property unless it already has a value.
    pub fn define_default(&mut self, name: &str, value: Result<String, String>) {
        self.0.entry(name.to_owned()).or_insert(value);
    }

    /// Adds the properties that the JVM defines itself. It takes the user from the user database, not from the environment.
    pub fn define_jvm_defaults(&mut self, java_home: Option<String>) {
        let (users, uid) = (std::fs::read_to_string("/etc/passwd").unwrap_or_default(), rustix::process::getuid().as_raw());
        let user = users.lines().find(|line| line.split(':').nth(2).is_some_and(|id| id.parse() == Ok(uid)));
        let field = |index, fallback| {
            user.and_then(|line| line.split(':').nth(index)).map(str::to_owned).or_else(|| std::env::var(fallback).ok())
        };
        let defaults = [
            ("user.name", field(0, "USER")),
            ("user.home", field(5, "HOME")),
            ("user.dir", std::env::current_dir().ok().map(|path| path.display().to_string())),
            ("java.home", java_home),
            ("java.io.tmpdir", Some("/tmp".to_owned())),
            ("file.separator", Some("/".to_owned())),
            ("path.separator", Some(":".to_owned())),
        ];
        for (name, value) in defaults {
            if let Some(value) = value {
                self.define_default(name, Ok(value));
            }
        }
    }

    pub fn get(&self, name: &str) -> Result<Option<String>, String> {
        self.0.get(name).cloned().transpose()
    }

    /// Replaces `${name}` and `${/}`, without recursion. `${{…}}` and an unclosed `${` stay as they are.
    pub fn expand(&self, mut text: &str) -> Result<String, String> {
        let mut expanded = String::new();
        while let Some((before, after)) = text.split_once("${") {
            let is_literal = after.starts_with('{');
            let Some((name, rest)) = after.split_once(if is_literal { "}}" } else { "}" }) else { break };
            expanded += before;
            match name {
                _ if is_literal => expanded.extend(["${", name, "}}"]),
                "/" => expanded.push('/'),
                _ => {
                    expanded +=
                        &self.get(name)?.ok_or_else(|| format!("cannot expand ${{{name}}}: set -D{name}=VALUE in JVMFLAGS"))?
                }
            }
            text = rest;
        }
        Ok(expanded + text)
    }
}
