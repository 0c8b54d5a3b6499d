//! Java passes the checks that Quorate's audit log, admin TLS, authentication schemes and quotas
//! must pass.

use crate::support::zookeeper::{Kind, peers};
use crate::zookeeper::{admin_tls, audit, auth_schemes, charsets, quotas};

#[test]
fn audit_log_matches_java() {
    if peers() {
        audit::check_events(Kind::Java393);
    }
}

#[test]
fn admin_tls_matches_java() {
    if peers() {
        admin_tls::check_client_certificates(Kind::Java393);
        admin_tls::check_port_unification(Kind::Java393);
    }
}

#[test]
fn auth_schemes_match_java() {
    if peers() {
        auth_schemes::check_algorithm_and_ensemble_name(Kind::Java393);
        auth_schemes::check_disabled_digest(Kind::Java393);
    }
}

#[test]
fn data_of_java_in_the_posix_locale_survives_migration_and_rollback() {
    if peers() {
        charsets::check_migration_and_rollback(Kind::Java393);
    }
}

#[test]
fn quota_reports_match_java() {
    if peers() {
        quotas::check_reports(Kind::Java393);
    }
}
