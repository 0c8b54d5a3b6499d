//! A test Kerberos realm: an MIT KDC on loopback, with principals and keytabs.

use super::zookeeper::succeeded;
use super::{free_ports, peer, signal, wait};
use rustix::process::Signal;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The realm `HOME.TEST`.
pub struct Realm {
    programs: PathBuf,
    libraries: String,
    port: u16,
    kdc: Option<Child>,
    dir: tempfile::TempDir,
}

impl Realm {
    /// Starts a KDC with the given principals and ticket lifetime. Returns `None` if the test is
    /// skipped.
    pub fn start(principals: &[&str], ticket_lifetime: &str) -> Option<Realm> {
        let programs = peer("kerberos")?;
        let system = format!("lib/{}-linux-gnu", std::env::consts::ARCH);
        let libraries = format!("{0}/usr/{system}:{0}/{system}", programs.display());
        let port = free_ports(1)[0];
        let dir = tempfile::tempdir().expect("create temp dir");
        let dir_path = dir.path().display();
        let plugins = programs.join("usr").join(system).join("krb5/plugins");
        let krb5_conf = format!(
            "[libdefaults]\ndefault_realm = HOME.TEST\nudp_preference_limit = 1\ndns_lookup_kdc = \
             false\ndns_lookup_realm = false\ndns_canonicalize_hostname = false\n[realms]\n\
             HOME.TEST = {{\nkdc = 127.0.0.1:{port}\n}}\n"
        );
        let kdc = format!(
            "[kdcdefaults]\nkdc_listen = 127.0.0.1:{port}\nkdc_tcp_listen = 127.0.0.1:{port}\n\
             [dbmodules]\ndb_module_dir = {}/kdb\n[logging]\ndefault = FILE:{dir_path}/kdc.log\n\
             [realms]\nHOME.TEST = {{\ndatabase_name = {dir_path}/principals\nkey_stash_file = \
             {dir_path}/stash\nsupported_enctypes = aes128-cts:normal\nmax_life = \
             {ticket_lifetime}\n}}\n",
            plugins.display()
        );
        let mut realm = Realm { programs, libraries, port, kdc: None, dir };
        realm.write("krb5.conf", &krb5_conf);
        realm.write("kdc.conf", &kdc);
        realm.run("sbin/kdb5_util", &["create", "-s", "-P", "master"]);
        for principal in principals {
            realm.run(
                "sbin/kadmin.local",
                &["addprinc", "-randkey", "+requires_preauth", principal],
            );
            realm.rotate_key(principal, &realm.keytab(principal));
        }
        realm.start_kdc();
        Some(realm)
    }

    pub fn start_kdc(&mut self) {
        self.kdc = Some(
            self.command("sbin/krb5kdc")
                .arg("-n")
                .stderr(Stdio::null())
                .spawn()
                .expect("spawn KDC"),
        );
        wait("the KDC to listen", || TcpStream::connect(("127.0.0.1", self.port)).is_ok());
    }

    /// Pauses the KDC, so that it accepts connections but never responds.
    pub fn pause_kdc(&self) {
        signal(self.kdc.as_ref().expect("KDC is running").id(), Signal::STOP);
    }

    pub fn stop_kdc(&mut self) {
        if let Some(mut kdc) = self.kdc.take() {
            kdc.kill().and_then(|()| kdc.wait()).expect("stop KDC");
        }
    }

    /// Rotates a principal's key and adds the new key to `keytab`.
    pub fn rotate_key(&self, principal: &str, keytab: &str) {
        self.run("sbin/kadmin.local", &["ktadd", "-k", keytab, principal]);
    }

    /// Changes the version number of a principal's key in the KDC alone.
    pub fn set_key_version(&self, principal: &str, version: &str) {
        self.run("sbin/kadmin.local", &["modprinc", "-kvno", version, principal]);
    }

    /// The KDC's address.
    pub fn kdc(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Path of a principal's keytab.
    pub fn keytab(&self, principal: &str) -> String {
        self.file(&format!("{}.keytab", principal.replace('/', "_")))
    }

    /// Obtains a ticket and returns the path of the credential cache.
    pub fn kinit(&self, principal: &str) -> String {
        let cache = self.file(&format!("{}.tickets", principal.replace('/', "_")));
        self.run("bin/kinit", &["-k", "-t", &self.keytab(principal), "-c", &cache, principal]);
        cache
    }

    pub fn has_expired(&self, cache: &str) -> bool {
        !self.command("bin/klist").args(["-s", cache]).status().expect("run klist").success()
    }

    /// Returns a jaas.conf section that authenticates `principal` with its keytab.
    pub fn section(&self, name: &str, principal: &str) -> String {
        section(
            name,
            &format!(
                "useKeyTab=true storeKey=true keyTab=\"{}\" principal=\"{principal}\"",
                self.keytab(principal)
            ),
        )
    }

    /// Returns the environment for a Java or Quorate process that uses this jaas.conf. The
    /// krb5.conf path is passed only as a JVM flag.
    pub fn environment(&self, name: &str, jaas: &str) -> Vec<(String, String)> {
        let jaas = self.write(&format!("{name}.jaas"), jaas);
        let flags = format!(
            "-Djava.security.auth.login.config={jaas} -Djava.security.krb5.conf={}",
            self.file("krb5.conf")
        );
        let variables = [
            ("JAVA_TOOL_OPTIONS", &flags),
            ("JVMFLAGS", &flags),
            ("LD_LIBRARY_PATH", &self.libraries),
            ("KRB5RCACHEDIR", &self.file("")),
        ];
        variables.into_iter().map(|(name, value)| (name.to_owned(), value.clone())).collect()
    }

    /// Points `command` at the MIT Kerberos libraries and this realm.
    pub fn configure<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.env("LD_LIBRARY_PATH", &self.libraries).env("KRB5_CONFIG", self.file("krb5.conf"))
    }

    /// Writes a file in the realm's directory and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        fs::write(self.file(name), text).expect("write file");
        self.file(name)
    }

    pub fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    fn run(&self, program: &str, arguments: &[&str]) {
        succeeded(
            program,
            &self.command(program).args(arguments).output().expect("run Kerberos tool"),
        );
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(Path::new("usr").join(program)));
        self.configure(&mut command)
            .env("KRB5_KDC_PROFILE", self.file("kdc.conf"))
            .stdin(Stdio::null());
        command
    }
}

impl Drop for Realm {
    fn drop(&mut self) {
        self.stop_kdc();
    }
}

/// Returns a jaas.conf section with the given options.
pub fn section(name: &str, options: &str) -> String {
    format!(
        "{name} {{\n  com.sun.security.auth.module.Krb5LoginModule required\n  {options};\n}};\n"
    )
}
