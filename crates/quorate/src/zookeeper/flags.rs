//! The system properties on the Java server's command line: `-Dzookeeper.KEY=VALUE`, as `zkServer.sh` puts them together.
//!
//! ```text
//!   $ZOOCFGDIR, or the folder of zoo.cfg:  zookeeper-env.sh, then java.env     scripts, which set variables
//!   java … $SERVER_JVMFLAGS $JVMFLAGS …                                        of two that say the same the latter counts
//! ```

mod script;

use super::fault::{Fault, KeySource};
use crate::text;
use script::ShellVariables;
pub(super) use script::UNKNOWN;
use std::path::{Path, PathBuf};

/// The variables, in the order of Java's command line.
const VARIABLES: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];
/// The scripts that zkEnv.sh reads, in its order.
const SCRIPTS: [&str; 2] = ["zookeeper-env.sh", "java.env"];
/// zkServer.sh makes a flag of it.
const NO_AUTOCREATE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";

/// `-DNAME=VALUE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SystemPropertyFlag {
    pub(super) name: String,
    pub(super) value: String,
    pub(super) place: KeySource,
    /// It stands in a part of a script that is not always run.
    pub(super) conditional: bool,
}

/// All flags, in Java's order, and warnings about the places that were searched for them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct SystemPropertyFlags {
    pub(super) flags: Vec<SystemPropertyFlag>,
    pub(super) warnings: Vec<String>,
}

/// Reads what zkServer.sh would hand on for a zoo.cfg in `folder`. `variable` gives variables of the environment.
pub(super) fn read(folder: Option<&Path>, variable: &dyn Fn(&str) -> Option<String>) -> Result<SystemPropertyFlags, Fault> {
    let folder = variable("ZOOCFGDIR").map(PathBuf::from).or_else(|| folder.map(Path::to_owned));
    let mut script = ShellVariables::new(variable);
    for path in folder.iter().flat_map(|folder| SCRIPTS.map(|name| folder.join(name))).filter(|path| path.is_file()) {
        let bytes = text::read(&path).map_err(|error| Fault::File { path: path.clone(), why: error.to_string() })?;
        script.read(&path, &String::from_utf8_lossy(&bytes))?;
    }
    let mut flags = Vec::new();
    if let Some(word) = script.words(NO_AUTOCREATE).into_iter().next() {
        let (name, value) = ("zookeeper.datadir.autocreate".to_owned(), "false".to_owned());
        flags.push(SystemPropertyFlag { name, value, place: word.place, conditional: word.conditional });
    }
    for word in VARIABLES.iter().flat_map(|name| script.words(name)) {
        // Quotes that got into the value, as they do in a list of variables for a container, are no part of it.
        let text = word.text.trim_matches(['"', '\'']);
        if let Some(text) = text.strip_prefix("-D") {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            let value = value.trim_matches(['"', '\'']).to_owned();
            flags.push(SystemPropertyFlag { name: name.to_owned(), value, place: word.place, conditional: word.conditional });
        }
    }
    Ok(SystemPropertyFlags { flags, warnings: script.warnings })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// What the flags are with this java.env and these variables: `NAME=VALUE@PLACE`, with ? behind what depends on a condition.
    fn flags(java_env: &str, variables: &[(&str, &str)]) -> Vec<String> {
        let folder = tempfile::tempdir().expect("a temporary folder");
        fs::write(folder.path().join("java.env"), java_env).expect("a file");
        let variable = |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        let read = read(Some(folder.path()), &variable).unwrap_or_else(|fault| panic!("{java_env}: {fault}"));
        let told = |flag: SystemPropertyFlag| {
            let place = flag.place.to_string().replace(&format!("{}/", folder.path().display()), "");
            format!("{}={}@{place}{}", flag.name, flag.value, if flag.conditional { "?" } else { "" })
        };
        read.flags.into_iter().map(told).collect()
    }

    #[test]
    fn both_variables_in_javas_order() {
        let variables = [("JVMFLAGS", "-Xmx1g -Dzookeeper.a=1  -Db"), ("SERVER_JVMFLAGS", "-Dzookeeper.a=2")];
        assert_eq!(flags("", &variables), ["zookeeper.a=2@SERVER_JVMFLAGS", "zookeeper.a=1@JVMFLAGS", "b=@JVMFLAGS"]);
        assert_eq!(flags("", &[(NO_AUTOCREATE, "1")]), [format!("zookeeper.datadir.autocreate=false@{NO_AUTOCREATE}")]);
    }

    #[test]
    fn java_env_as_people_write_it() {
        let variables = [("JVMFLAGS", "-Da=0"), ("HEAP", "512")];
        for (text, expected) in [
            ("export JVMFLAGS=\"-Xmx2048m -Da=1\"", &["a=1@java.env, line 1"][..]),
            (
                "#!/bin/sh\n\n# flags\nexport JVMFLAGS=\"-Xmx${HEAP}m -Da=$HEAP $JVMFLAGS\"\n",
                &["a=512@java.env, line 4", "a=0@JVMFLAGS"],
            ),
            ("JVMFLAGS=\"$JVMFLAGS -Da=1\" # more\nexport JVMFLAGS", &["a=0@JVMFLAGS", "a=1@java.env, line 1"]),
            (
                "\u{feff}export JVMFLAGS='-Da=1'\r\nexport SERVER_JVMFLAGS=-Db=2\r\n",
                &["b=2@java.env, line 2", "a=1@java.env, line 1"],
            ),
            ("export JVMFLAGS=\"-Xmx1g \\\n  -Da=*,x \\\n  -Db=2\"", &["a=*,x@java.env, line 2", "b=2@java.env, line 3"]),
            ("export A=1 JVMFLAGS=-Da=1; B=2", &["a=1@java.env, line 1"]),
            ("JVMFLAGS+=' -Db=\"2\"'", &["a=0@JVMFLAGS", "b=2@java.env, line 1"]),
            (
                "JVMFLAGS=\"${JVMFLAGS:--Db=1} ${NONE:--Dc=3} ${HEAP:+-Dd=4} ${NONE}\"",
                &["a=0@JVMFLAGS", "c=3@java.env, line 1", "d=4@java.env, line 1"],
            ),
            ("export JVMFLAGS=\"-Xmx$(free -m | awk '/Mem/ {print \"$2\"}')m -Da=1\"", &["a=1@java.env, line 1"]),
            ("#JVMFLAGS=-Da=1\necho $JVMFLAGS\nJAVA_HOME=~/java\nunset JVMFLAGS", &[]),
            ("JVMFLAGS=-Da=2 true", &["a=0@JVMFLAGS"]),
            (
                "if [ -n \"$HEAP\" ]; then\n  export JVMFLAGS=-Da=1\nfi\nexport SERVER_JVMFLAGS=-Db=2",
                &["b=2@java.env, line 4", "a=1@java.env, line 2?"],
            ),
            ("[ -n \"$HEAP\" ] && JVMFLAGS=\"$JVMFLAGS -Db=1\"", &["a=0@JVMFLAGS", "b=1@java.env, line 1?"]),
            ("[ -n \"$HEAP\" ] && JVMFLAGS=-Xmx1g", &["a=0@JVMFLAGS"]),
        ] {
            assert_eq!(flags(text, &variables), expected, "{text}");
        }
    }

    #[test]
    fn what_a_command_would_say_is_not_made_up() {
        let said = flags("JVMFLAGS=\"-Da=$(cat secret) -Db=`hostname`\"", &[]);
        let unknown = UNKNOWN;
        assert_eq!(said, [format!("a={unknown}@java.env, line 1"), format!("b={unknown}@java.env, line 1")]);
    }

    #[test]
    fn the_folder_is_that_of_the_script() {
        let (beside, named) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
        fs::write(beside.path().join("java.env"), "JVMFLAGS=-Da=1").expect("a file");
        fs::write(named.path().join("zookeeper-env.sh"), "JVMFLAGS=-Da=2").expect("a file");
        let path = named.path().display().to_string();
        let read = read(Some(beside.path()), &|name| (name == "ZOOCFGDIR").then(|| path.clone())).expect("a file");
        assert_eq!(read.flags.iter().map(|flag| flag.value.as_str()).collect::<Vec<_>>(), ["2"]);
    }

    /// A script may be cut off anywhere. That is either reported or harmless, and parsing always ends.
    #[test]
    fn half_a_script_is_no_trap() {
        let text = "if [ -n \"${A:-'x y'}\" ]; then export JVMFLAGS+=\" -Da=$(b \"`c`\") ${D%%*}\\\n\" & fi\nf() { . ./é; }; unset A | case $1 in";
        let folder = tempfile::tempdir().expect("a folder");
        let halves = text.char_indices().flat_map(|(at, _)| [&text[..at], &text[at..]]);
        for half in halves {
            fs::write(folder.path().join("java.env"), half).expect("a file");
            let _either = read(Some(folder.path()), &|name| Some(name.to_lowercase()).filter(|_| name == "JVMFLAGS"));
        }
    }

    #[test]
    fn a_quote_that_does_not_end_is_named() {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("java.env"), "A=1\nexport JVMFLAGS=\"-Da=1\nB=2\n").expect("a file");
        let fault = read(Some(folder.path()), &|_| None).unwrap_err().to_string();
        assert!(fault.ends_with("java.env, line 2: the quote \" should end somewhere"), "{fault}");
    }
}
