//! Generates a chain with the `openssl` command from a line of `cases.txt`.
//!
//! `<` separates certificates, from the leaf to the self-signed root. Each is valid unless modified
//! by these tokens:
//!
//! ```text
//!   NAME=VALUE                 sets an extension; an empty value removes it
//!   key: days: subject: sign:  the key type, the lifetime, the subject, options of `openssl x509`
//!   also: sni:                 one more alternative name; the server name in the handshake
//!   v1, bmp                    no extensions; BMPString names
//!   trusted, untrusted, unsent the root is trusted, unless any certificate has one of the first two
//!   twin, renewed              trusts a CA of this name with another key; issues with a copy that has another serial number
//! ```

use crate::support::certificates::Pki;
use std::collections::BTreeMap;
use std::fs;

#[derive(Default)]
pub(super) struct Chain {
    /// PEM: the leaf's key, the leaf and its intermediates.
    pub(super) presented: String,
    /// PEM: the certificates for the servers' trust store.
    pub(super) trusted: String,
    pub(super) server_name: Option<&'static str>,
}

struct Link {
    tokens: Vec<&'static str>,
    name: String,
    is_leaf: bool,
}

pub(super) fn generate(pki: &Pki, id: usize, notation: &'static str) -> Chain {
    let link = |(depth, tokens): (usize, &'static str)| Link {
        tokens: tokens.split_whitespace().collect(),
        name: format!("c{id}-{depth}"),
        is_leaf: depth == 0,
    };
    let links: Vec<Link> = notation.split('<').enumerate().map(link).collect();
    let mut chain = Chain { server_name: links[0].option("sni:"), ..Chain::default() };
    for (depth, link) in links.iter().enumerate().rev() {
        let issuer = links.get(depth + 1);
        if link.has("twin") {
            link.request(pki);
            chain.trusted += &link.sign(pki, issuer);
        }
        link.request(pki);
        let certificate = link.sign(pki, issuer);
        if link.has("trusted") || issuer.is_none() && !notation.contains("trusted") {
            chain.trusted += &certificate;
        }
        if link.has("renewed") {
            link.sign(pki, issuer);
        }
        if link.is_leaf || issuer.is_some() && !link.has("unsent") {
            chain.presented.insert_str(0, &certificate);
        }
    }
    chain
        .presented
        .insert_str(0, &fs::read_to_string(pki.path(&format!("{}.key", links[0].name))).unwrap());
    chain
}

impl Link {
    fn has(&self, token: &str) -> bool {
        self.tokens.contains(&token)
    }

    fn option(&self, prefix: &str) -> Option<&'static str> {
        self.tokens.iter().find_map(|token| token.strip_prefix(prefix))
    }

    fn request(&self, pki: &Pki) {
        let name = &self.name;
        let key = self.option("key:").unwrap_or("P-256");
        let curve = if key.starts_with(['P', 's']) { "ec -pkeyopt ec_paramgen_curve:" } else { "" };
        let subject = self.option("subject:").map_or_else(|| format!("/CN={name}"), str::to_owned);
        let mask = if self.has("bmp") { "MASK:0x800" } else { "utf8only" };
        fs::write(
            pki.path("request.cnf"),
            format!("[req]\nstring_mask={mask}\ndistinguished_name=name\n[name]\n"),
        )
        .unwrap();
        run(
            pki,
            &format!(
                "req -new -nodes -config request.cnf -newkey {curve}{key} -subj {subject} -keyout \
                 {name}.key -out csr"
            ),
        );
    }

    fn sign(&self, pki: &Pki, issuer: Option<&Link>) -> String {
        let name = &self.name;
        let signer = issuer.map_or(format!("-key {name}.key"), |issuer| {
            format!("-CA {0}.crt -CAkey {0}.key", issuer.name)
        });
        let days = self.option("days:").unwrap_or("30");
        let options = self.option("sign:").unwrap_or("").replace(',', " ");
        fs::write(pki.path("extensions"), self.extensions()).unwrap();
        let extensions = if self.has("v1") { "" } else { "-extfile extensions" };
        run(
            pki,
            &format!(
                "x509 -req -in csr {signer} -days {days} {options} {extensions} -out {name}.crt"
            ),
        );
        fs::read_to_string(pki.path(&format!("{name}.crt"))).unwrap()
    }

    fn extensions(&self) -> String {
        let hosts =
            ["IP:127.0.0.1"].into_iter().chain(self.option("also:")).collect::<Vec<_>>().join(",");
        let mut all = BTreeMap::from(if self.is_leaf {
            [("basicConstraints", "CA:false"), ("subjectAltName", hosts.as_str())]
        } else {
            [("basicConstraints", "critical,CA:true"), ("keyUsage", "critical,keyCertSign")]
        });
        all.extend(
            self.tokens
                .iter()
                .filter_map(|token| token.split_once('='))
                .filter(|(name, _)| !name.contains(':')),
        );
        let lines = all
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| format!("{name}={value}"));
        lines.collect::<Vec<_>>().join("\n") + "\n[example]\nO=Example\n"
    }
}

fn run(pki: &Pki, arguments: &str) {
    pki.openssl(&arguments.split_whitespace().collect::<Vec<_>>());
}
