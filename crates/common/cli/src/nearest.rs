//! Finds the known name that is closest to a mistyped one, and words the warning about an unknown
//! setting.

use strsim::osa_distance;

/// Parts of a name that suggest a security setting, separated by spaces.
const SECURITY_WORDS: &str = "acl allowed auth ca-file ca_file cert cipher cors crl encrypt fips jaas kerberos key krb \
     login ocsp passw principal sasl secret secur ssl super tls trust whitelist x509";

/// The end of the warning about an unknown setting, starting at "has no effect".
pub fn no_effect_message(name: &str, suggestion: Option<&str>) -> String {
    let remark =
        if is_security_setting(name) { ", although it looks like a SECURITY setting" } else { "" };
    let suggestion = suggestion.map(|known| format!("; did you mean {known}?")).unwrap_or_default();
    format!("has no effect{remark}{suggestion}")
}

/// Whether the name suggests authentication, authorization or encryption.
pub fn is_security_setting(name: &str) -> bool {
    let name = name.to_lowercase();
    SECURITY_WORDS.split(' ').any(|word| name.contains(word))
}

/// Returns the known name closest to `input`, if it is close enough to suggest.
pub fn nearest<'a>(input: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let length = input.chars().count();
    let distance_max = (length / 3).max(2);
    known
        // The distance takes quadratic time to compute, so two lower bounds come first.
        .filter(|name| name.chars().count().abs_diff(length) <= distance_max)
        .filter(|name| unmatched_characters(input, name) <= distance_max)
        .map(|name| (osa_distance(input, name), name))
        .min()
        .filter(|(edits, _)| *edits <= distance_max)
        .map(|(_, name)| name)
}

/// The number of characters that one name has and the other lacks, in any order. An edit removes at
/// most one of them.
fn unmatched_characters(first: &str, second: &str) -> usize {
    let mut surplus = [0_isize; 64];
    first.chars().for_each(|character| surplus[character as usize % 64] += 1);
    second.chars().for_each(|character| surplus[character as usize % 64] -= 1);

    let total: usize = surplus.iter().map(|count| count.unsigned_abs()).sum();
    (total + surplus.iter().sum::<isize>().unsigned_abs()) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmatched_characters_are_a_lower_bound_that_excludes_unrelated_names() {
        let names = ["", "name", "nmae", "names", "n🔑me", "data-dir", "datadir", "ticktime"];
        for (first, second) in names.iter().flat_map(|first| names.map(|second| (first, second))) {
            assert!(unmatched_characters(first, second) <= osa_distance(first, second));
        }
        assert_eq!(unmatched_characters("ticktime", "datadirs"), 6);
    }

    #[test]
    fn suggests_closest_name() {
        let known = ["name", "data-dir", "listen-client-urls", "advertise-client-urls"];
        for (input, expected) in [
            ("nmae", Some("name")),
            ("datadir", Some("data-dir")),
            ("listen-client-url", Some("listen-client-urls")),
            ("frobnicate", None),
            ("🔑🔑🔑🔑", None),
        ] {
            assert_eq!(nearest(input, known.into_iter()), expected, "{input}");
        }
    }
}
