//! Tests for JAAS file lookup and property expansion.

use super::super::jaas::PROPERTY;
use super::ConfigDir;
use std::fs;

fn write_jaas(directory: &ConfigDir, file: &str, password: &str) {
    let text = format!(
        "Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required \
         user_app=\"{password}\"; }};"
    );
    fs::write(directory.path(file), text).unwrap();
}

/// The password of the user `app`, with `directory` as the home directory.
fn password(directory: &ConfigDir, flags: &str) -> Result<String, String> {
    let flags = format!("-Duser.home={} {flags}", directory.0.path().display());
    let (config, warnings) = directory.read_with("clientPort=0\nsuperUser=root", &flags)?;
    config.logins.users.map(|users| users["app"].clone()).ok_or_else(|| warnings.concat())
}

#[test]
fn placeholders_are_expanded_or_rejected() {
    let directory = ConfigDir::new(None);
    fs::write(directory.path("java.env"), "SERVER_JVMFLAGS=-Dcomputed=$(cat secret)").unwrap();
    let expand = |value| {
        write_jaas(&directory, "jaas", value);
        password(
            &directory,
            &format!(
                "-D{PROPERTY}=${{user.home}}/jaas -Da=old -Da=plum -Db=${{a}} -Dempty \
                 -Dzookeeper.superUser=x"
            ),
        )
    };
    for (value, expected) in [
        ("${a}", "plum"),
        ("x${a}${/}${empty}${file.separator}", "xplum//"),
        ("${b}", "${a}"),
        ("${zookeeper.superUser}", "root"),
        ("$a${{a}}${a}${a", "$a${{a}}plum${a"),
        ("", ""),
    ] {
        assert_eq!(expand(value).as_deref(), Ok(expected));
    }
    for (value, expected) in
        [("${none}", "set -Dnone="), ("${empty}", "empty value"), ("${computed}", "from a command")]
    {
        let error = expand(value).unwrap_err();
        assert!(
            error.starts_with("jaas, line 1: user_app: ") && error.contains(expected),
            "{error}"
        );
    }
}

#[test]
fn file_lookup_matches_jdk() {
    let directory = ConfigDir::new(None);
    let password = |flags: &str| password(&directory, flags);
    write_jaas(&directory, ".java.login.config", "${none}");
    assert!(password("").unwrap_err().starts_with("SASL is disabled for clients"));
    for file in [".java.login.config", "a b", "listed"] {
        write_jaas(&directory, file, file);
    }
    assert_eq!(password("").unwrap(), ".java.login.config");
    let named = |prefix| format!("-D{PROPERTY}={prefix}${{user.home}}/a%20b");
    for prefix in ["file:", "=file://", "FILE://localhost"] {
        assert_eq!(password(&named(prefix)).unwrap(), "a b");
    }
    assert!(
        password(&named("http://localhost"))
            .unwrap_err()
            .contains("only paths and local file: URLs")
    );

    let security = "-Djava.security.properties=${user.home}/security";
    fs::write(directory.path("security"), "login.config.url.1=file:${user.home}/listed").unwrap();
    assert_eq!(password(security).unwrap(), "listed");
    assert_eq!(password(&format!("{security} {}", named("=file:"))).unwrap(), "a b");
    assert!(
        password(&format!("{security} {}", named("file:")))
            .unwrap_err()
            .contains("section Server is defined twice")
    );
}
