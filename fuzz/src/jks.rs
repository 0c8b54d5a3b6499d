//! Java key stores. The input gets a valid integrity digest, so that the entries and the key
//! protection are reached.

use sha1::{Digest, Sha1};
use tls::KeyStoreContents;

const MAGIC: &[u8] = &[0xfe, 0xed, 0xfe, 0xed];
const PASSWORD: &str = "secret";

pub(crate) fn run(data: &[u8]) {
    let body = [MAGIC, data].concat();
    let password: Vec<u8> = PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let digest = Sha1::digest([&password[..], b"Mighty Aphrodite", &body].concat());
    let store = [&body[..], &digest[..]].concat();
    let [with_password, without, with_wrong] =
        [PASSWORD, "", "wrong"].map(|password| KeyStoreContents::read(&store, password).is_ok());
    assert!(!with_wrong && (without || !with_password));
    let _ = KeyStoreContents::read(&body, "");
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    let stores: [&[u8]; 2] = [
        include_bytes!("../../crates/common/tls/tests/captured/server.jks"),
        include_bytes!("../../crates/common/tls/tests/captured/trusted.jks"),
    ];
    stores.map(|store| store[MAGIC.len()..store.len() - Sha1::output_size()].to_vec()).into()
}
