//! Principals, and the rules that map them to short names (Java: `KerberosName`).
//!
//! ```text
//!   DEFAULT                              the first component of a principal in the default realm
//!   RULE:[2:$1@$0](.*@OTHER)s/@.*//g     format a 2-component principal as $1@$0 ($0 is the realm); substitute on a full match
//! ```

use crate::library::Library;
use crate::{KerberosError, RuleError, pattern};
use fancy_regex::Regex;

/// `service@REALM` or `service/host@REALM`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Principal<'a> {
    /// The user or service name.
    pub service: &'a str,
    /// The host that the service runs on.
    pub host: Option<&'a str>,
    /// The Kerberos realm.
    pub realm: &'a str,
}

/// Rules that shorten principal names. The first matching rule applies.
#[derive(Clone, Debug)]
pub struct NameRules {
    rules: Vec<NameRule>,
    default_realm: String,
}

#[derive(Clone, Debug)]
enum NameRule {
    Default,
    Custom {
        parts: usize,
        template: String,
        filter: Option<Regex>,
        substitution: Option<Box<Substitution>>,
    },
}

/// `s/from/to/g`.
#[derive(Clone, Debug)]
struct Substitution {
    from: Regex,
    to: String,
    global: bool,
}

/// Returns the default realm, or an empty string if krb5.conf sets none.
pub fn default_realm() -> Result<String, KerberosError> {
    let name = canonical_name(Library::get()?, "anybody").unwrap_or_default();
    Ok(name.split_once('@').map_or("", |(_, realm)| realm).to_owned())
}

/// Returns `name` qualified with its realm.
pub(crate) fn canonical_name(library: Library, name: &str) -> Result<String, KerberosError> {
    let context =
        format!("invalid principal {name} (it needs @REALM, or a default_realm in krb5.conf)");
    library.name(name).and_then(|name| name.text()).map_err(KerberosError::gss(context))
}

impl<'a> Principal<'a> {
    /// Returns `None` if the name has too many components, or if a component contains `/` or `@`
    /// and could be mistaken for two.
    pub fn parse(name: &'a str) -> Option<Principal<'a>> {
        let (parts, realm) = name.split_once('@')?;
        let (service, host) =
            parts.split_once('/').map_or((parts, None), |(service, host)| (service, Some(host)));
        let is_plain = |part: &str| !part.contains(['/', '@', '\\']);
        [service, host.unwrap_or_default(), realm].into_iter().all(is_plain).then_some(Principal {
            service,
            host,
            realm,
        })
    }
}

impl NameRules {
    /// Parses a list of rules.
    pub fn parse(text: &str, default_realm: String) -> Result<NameRules, RuleError> {
        let mut rest = text.trim();
        let mut rules = Vec::new();
        while !rest.is_empty() {
            let (rule, tail) = NameRule::parse(rest)?;
            rules.push(rule);
            rest = tail.trim_start();
        }
        Ok(NameRules { rules, default_realm })
    }

    /// Returns `None` if no rule matches, or if the result of the first match contains `/` or `@`
    /// (Java: `KerberosName.getShortName`).
    pub fn short_name(&self, principal: Principal<'_>) -> Option<String> {
        let name = self.rules.iter().find_map(|rule| rule.apply(principal, &self.default_realm))?;
        Some(name).filter(|name| !name.contains(['/', '@']))
    }
}

impl NameRule {
    /// Parses the first rule in `text`, and returns it with the remaining input.
    fn parse(text: &str) -> Result<(NameRule, &str), RuleError> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((NameRule::Default, rest));
        }
        let invalid_rule = || RuleError::Syntax { rest: text.to_owned() };
        let (head, mut rest) = text
            .strip_prefix("RULE:[")
            .and_then(|rest| rest.split_once(']'))
            .ok_or_else(invalid_rule)?;
        let (parts, template) = head.split_once(':').ok_or_else(invalid_rule)?;
        let parts: usize = parts.parse().map_err(|_| invalid_rule())?;
        if expand_template(template, |number| (number <= parts).then_some("")).is_none() {
            return Err(RuleError::Template { head: head.to_owned(), parts });
        }
        let mut filter = None;
        let mut substitution = None;
        if let Some((inner, tail)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            filter = Some(pattern::compile_anchored(inner)?);
            rest = tail;
        }
        if let Some((from, tail)) = rest.strip_prefix("s/").and_then(|rest| rest.split_once('/')) {
            let (to, tail) = tail.split_once('/').ok_or_else(invalid_rule)?;
            substitution = Some(Box::new(Substitution {
                from: pattern::compile(from)?,
                to: to.to_owned(),
                global: tail.starts_with('g'),
            }));
            rest = tail.strip_prefix('g').unwrap_or(tail);
        }
        Ok((NameRule::Custom { parts, template: template.to_owned(), filter, substitution }, rest))
    }

    fn apply(&self, principal: Principal<'_>, default_realm: &str) -> Option<String> {
        let NameRule::Custom { parts, template, filter, substitution } = self else {
            return (principal.realm == default_realm).then(|| principal.service.to_owned());
        };
        let values: Vec<&str> =
            [principal.realm, principal.service].into_iter().chain(principal.host).collect();
        if values.len() - 1 != *parts {
            return None;
        }
        let name = expand_template(template, |number| values.get(number).copied())?;
        if filter.as_ref().is_some_and(|filter| !filter.is_match(&name).unwrap_or(false)) {
            return None;
        }
        let Some(Substitution { from, to, global }) = substitution.as_deref() else {
            return Some(name);
        };
        let mut output = String::new();
        let mut copied = 0;
        let mut next = Some(0);
        // Unlike the library's iterator, Java also finds an empty match right after another match.
        while let Some(position) = next {
            let Some(captures) = from.captures_from_pos(name.as_str(), position).ok()? else {
                break;
            };
            let group = |reference: &str| {
                reference
                    .parse()
                    .map_or_else(|_| captures.name(reference), |number| captures.get(number))
            };
            let matched = captures.get(0)?;
            output += &name[copied..matched.start()];
            output += &replacement(to, captures.len(), |reference| {
                group(reference).map_or("", |group| group.as_str())
            });
            copied = matched.end();
            if !global {
                break;
            }
            let step = if matched.start() < copied {
                Some(0)
            } else {
                name[copied..].chars().next().map(char::len_utf8)
            };
            next = step.map(|step| copied + step);
        }
        Some(output + &name[copied..])
    }
}

/// Substitutes each `$N`. Returns `None` if a number is missing or has no value.
fn expand_template<'a>(template: &str, value: impl Fn(usize) -> Option<&'a str>) -> Option<String> {
    let mut segments = template.split('$');
    let mut expanded = segments.next()?.to_owned();
    for segment in segments {
        let text = segment.trim_start_matches(|ch: char| ch.is_ascii_digit());
        expanded += value(segment[..segment.len() - text.len()].parse().ok()?)?;
        expanded += text;
    }
    Some(expanded)
}

/// Expands a replacement string: `${name}` and `$N` are capture groups, and `\` escapes the next
/// character. `N` takes further digits while such a group exists (Java:
/// `Matcher.appendReplacement`).
fn replacement<'a>(to: &str, groups: usize, group: impl Fn(&str) -> &'a str) -> String {
    let mut chars = to.chars().peekable();
    let mut output = String::new();
    while let Some(ch) = chars.next() {
        match (ch, chars.peek()) {
            ('\\', _) => output.extend(chars.next()),
            ('$', Some('{')) => {
                output +=
                    group(&chars.by_ref().skip(1).take_while(|&ch| ch != '}').collect::<String>())
            }
            ('$', Some('0'..='9')) => {
                let mut number = String::from_iter(chars.next());
                let exists =
                    |number: String| number.parse().is_ok_and(|number: usize| number < groups);
                while let Some(digit) = chars.next_if(|digit| exists(format!("{number}{digit}"))) {
                    number.push(digit);
                }
                output += group(&number);
            }
            _ => output.push(ch),
        }
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_rule_applies() {
        let rules = "RULE:[1:$1@$0](.*@OTHER)s/@.*// RULE:[2:$1;$2](.*;admin)s/(.*);.*/$1_\\$/\n\
             RULE:[2:$2](a.a)s/a/o/gRULE:[1:$1@$0](odd@.*) DEFAULT";
        let rules = NameRules::parse(rules, "HOME".to_owned()).expect("valid rules");
        for (name, short) in [
            ("bob@HOME", Some("bob")),
            ("zk/host@HOME", Some("zk")),
            ("bob@OTHER", Some("bob")),
            ("bob@OTHERS", None),
            ("zk/host@OTHER", None),
            ("ann/admin@FAR", Some("ann_$")),
            ("x/ada@FAR", Some("odo")),
            ("odd@HOME", None),
        ] {
            assert_eq!(
                rules.short_name(Principal::parse(name).expect("valid principal")).as_deref(),
                short,
                "{name}"
            );
        }
    }

    #[test]
    fn error_identifies_invalid_rule() {
        for (text, expected) in [
            ("DEFAULT RULE:[1:$1]/L", "invalid rule at /L"),
            ("RULE:[x:$1]", "invalid rule at RULE:[x:$1]"),
            ("RULE:[1:$2]", "a number from 0 to 1"),
            ("RULE:[1:$]", "a number from 0 to 1"),
            ("RULE:[1:$1](*)", "invalid regular expression *"),
            ("RULE:[1:$1]s/a/b", "invalid rule at RULE:[1:$1]s/a/b"),
        ] {
            let error = NameRules::parse(text, String::new()).expect_err(text).to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn ambiguous_principal_is_rejected() {
        for name in ["a/b/c@R", "a\\/host@R", "a\\@b@R", "bob"] {
            assert_eq!(Principal::parse(name), None, "{name}");
        }
    }

    #[test]
    fn rules_of_the_hadoop_guides_and_named_groups_work() {
        let rules =
            r"RULE:[2:$1@$0](.*@\QA.B\E$)s/@\QA.B\E$// RULE:[1:$1]s/(?<first>.)(?=o)/${first}$10/";
        let rules = NameRules::parse(rules, String::new()).expect("valid rules");
        let short = |name| rules.short_name(Principal::parse(name).expect("valid principal"));
        assert_eq!(
            ["hbase/h@A.B", "hbase/h@AxB", "bob@R"].map(short),
            [Some("hbase".to_owned()), None, Some("bb0ob".to_owned())]
        );
    }

    #[test]
    fn global_substitution_replaces_empty_matches_as_in_java() {
        for (rule, expected) in [
            ("RULE:[1:$1]s/.*/Z/g", "ZZ"),
            ("RULE:[1:$1]s/p*/Z/g", "ZaZZ"),
            ("RULE:[1:$1]s/.*/Z/", "Z"),
        ] {
            let rules = NameRules::parse(rule, String::new()).unwrap();
            assert_eq!(
                rules.short_name(Principal::parse("app@R").unwrap()).as_deref(),
                Some(expected),
                "{rule}"
            );
        }
    }
}
