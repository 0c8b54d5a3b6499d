//! Settings of the `digest` and `ensemble` authentication schemes.

use crate::support::zookeeper::client::{Client, acl, set};
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use znodes::{ErrorCode, WriteOp};

#[test]
fn digest_algorithm_and_ensemble_name_apply() {
    check_algorithm_and_ensemble_name(Kind::Quorate);
}

#[test]
fn digest_scheme_can_be_disabled() {
    check_disabled_digest(Kind::Quorate);
}

pub fn check_algorithm_and_ensemble_name(kind: Kind) {
    let settings = &[
        "DigestAuthenticationProvider.digestAlg=SHA3-256",
        "DigestAuthenticationProvider.superDigest=root:zj+evN93ohUrQ+nEDC966Ao/wpQ9goAudS4RPHSpr4A=",
        "authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
        "ensembleAuthName=east, west",
    ];
    let ensemble = Ensemble::start_with(&[kind], &Setup { settings, ..Setup::default() });
    let server = &ensemble.servers[0];
    Client::new(server).write(restrict_root());
    for (credentials, code) in
        [("ann:secret", 0), ("root:secret", 0), ("ann:wrong", ErrorCode::NoAuth.number())]
    {
        let mut client = Client::new(server);
        client.authenticate("digest", credentials);
        assert_eq!(client.try_write(set("/")), code, "{credentials}");
    }
    for (name, reply, metric) in
        [("west", Some(Ok(())), "success"), ("", Some(Ok(())), "skip"), ("north", None, "fail")]
    {
        assert_eq!(Client::new(server).authenticate("ensemble", name), reply, "{name}");
        assert_eq!(
            server.metric(&format!("zk_ensemble_auth_{metric}")).as_deref(),
            Some("1"),
            "{name}"
        );
    }
    assert!(
        server
            .log()
            .contains("Unexpected ensemble name: ensemble name: north client ip: 127.0.0.1")
    );
}

pub fn check_disabled_digest(kind: Kind) {
    let settings = &["DigestAuthenticationProvider.enabled=false"];
    let ensemble = Ensemble::start_with(&[kind], &Setup { settings, ..Setup::default() });
    let server = &ensemble.servers[0];
    assert_eq!(Client::new(server).try_write(restrict_root()), ErrorCode::InvalidAcl.number());
    for (scheme, credentials) in [("digest", "super:super"), ("ensemble", "east")] {
        assert_eq!(
            Client::new(server).authenticate(scheme, credentials),
            Some(Err(ErrorCode::AuthFailed.number())),
            "{scheme}"
        );
    }
    assert!(kind.is_java() || server.log().contains("superDigest has no effect"));
}

/// Grants access only to `ann:secret`, hashed with SHA3-256.
fn restrict_root() -> WriteOp {
    WriteOp::SetAcl {
        path: "/".to_owned(),
        acl: acl("digest", "ann:UX6NEyZzCavaSL9pxCOlQRya9nMGxytoMcPFAs8Q+FA="),
        version: -1,
    }
}
