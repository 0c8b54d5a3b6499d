//! Kerberos principals, from a client's ticket or from a keytab.

#[path = "../../crates/zookeeper/kerberos/src/keytab/entries.rs"]
mod keytab;

use kerberos::{NameRules, Principal};
use std::sync::LazyLock;

static RULES: LazyLock<NameRules> = LazyLock::new(|| {
    NameRules::parse("RULE:[2:$1@$0](.*@OTHER)s/@.*// DEFAULT", "R".to_owned())
        .expect("valid rules")
});

pub(crate) fn run(data: &[u8]) {
    let summarize = |keytab: &[u8]| {
        Some(Vec::from_iter(
            keytab::parse(keytab)?.into_iter().map(|key| (key.principal, key.key_type)),
        ))
    };
    if let Some(entries) = keytab::parse(data) {
        assert_eq!(summarize(&keytab::encode(entries.into_iter())), summarize(data));
    }
    if let Some(principal) = Principal::parse(&String::from_utf8_lossy(data)) {
        let _ = RULES.short_name(principal);
    }
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    vec![
        b"zk/host@OTHER".to_vec(),
        b"bob@R".to_vec(),
        b"\x05\x02\0\0\0\x0f\0\x02\0\x01R\0\x02zk\0\x01hkey".to_vec(),
    ]
}
