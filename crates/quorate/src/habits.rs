//! Command lines in the style of etcdctl and zkCli.sh. They are consulted only after a command line
//! has failed to parse.

use clap::{Arg, Command};
use std::ffi::OsString;

const USE_ETCDCTL: &str = "run it with `etcdctl`, which may be a link to this program";
const USE_ETCDUTL: &str = "run it with `etcdutl`, which may be a link to this program";
const USE_ZKCLI: &str = "run it with `zkCli.sh`, which may be a link to this program";

/// A command, the subcommands or options that it lacks, and the advice for them. The first match
/// applies.
const HINTS: &[(&str, &[&str], &str)] = &[
    (
        "",
        &["etcdctl", "etcdutl", "zkCli", "zkCli.sh", "zkServer", "zkServer.sh"],
        "run this program through a link of that name",
    ),
    ("", &["hashkv", "migrate"], USE_ETCDUTL),
    ("", &["health", "cluster-health"], "run `quorate status` or `quorate endpoint health`"),
    ("", &["ls"], "run `quorate get --prefix --keys-only`, or `quorate zk ls`"),
    ("", &["set", "create"], "run `quorate put`, or use `quorate zk`"),
    ("", &["rm", "delete"], "run `quorate del`, or `quorate zk rm`"),
    (
        "defrag",
        &["--data-dir"],
        "run `etcdutl defrag --data-dir`, where etcdutl may be a link to this program",
    ),
    ("why", &["--dial-timeout"], "use --timeout"),
    ("zk", &["-server"], "use --servers"),
    ("zk", &["-timeout", "--dial-timeout"], "use --timeout, in seconds"),
    ("zk", &["-client-configuration"], "use --client-configuration"),
    ("zk", &["deleteall", "rmr"], "run `quorate zk rm -r`"),
    ("zk", &["put"], "run `quorate zk create` or `quorate zk set`"),
    ("zk", &["ruok", "srvr", "mntr"], "run `quorate zk status`"),
    ("zk", &["start", "start-foreground"], "run `quorate zookeeper zoo.cfg`"),
    ("zk", &["getAcl"], "run `quorate zk acl get`"),
    ("zk", &["setAcl"], "run `quorate zk acl set`"),
    ("zk", &["listquota"], "run `quorate zk quota list`"),
    ("zk", &["setquota"], "run `quorate zk quota set`"),
    ("zk", &["delquota"], "run `quorate zk quota delete`"),
    ("zk", &["addauth"], "pass --auth SCHEME:CREDENTIALS to each command"),
    ("zk", &["addWatch"], "run `quorate zk watch`"),
    ("zk", &["version"], "run `quorate version`, or `quorate zk status` for the servers' versions"),
    ("zk", &["sync", "getEphemerals", "getAllChildrenNumber", "removewatches"], USE_ZKCLI),
    (
        "zk create",
        &["-e"],
        "an ephemeral node would be deleted when this command exits; create it in the shell of \
         `zkCli.sh`",
    ),
    ("zk get", &["-s"], "run `quorate zk stat`, or add --json"),
    ("zk ls", &["-s"], "run `quorate zk stat`"),
    ("zk set", &["-s"], "omit -s: the command always prints the metadata"),
    ("zk get", &["-w"], "-w selects the output format; to watch a node, run `quorate zk watch`"),
    ("zk ls", &["-w"], "-w selects the output format; to watch a node, run `quorate zk watch`"),
    ("zk stat", &["-w"], "-w selects the output format; to watch a node, run `quorate zk watch`"),
    (
        "zk config",
        &["-w"],
        "here -w watches the configuration, and takes no value; for JSON, use --json",
    ),
    ("get", &["--hex"], USE_ETCDCTL),
    ("watch", &["--hex"], USE_ETCDCTL),
];

/// A command line, without the program name.
pub(crate) struct Words {
    /// The names of the command and its subcommands.
    path: Vec<String>,
    /// The common client options that preceded a name.
    leading_options: Vec<OsString>,
    rest: Vec<OsString>,
}

impl Words {
    pub(crate) fn split(root: &Command, arguments: &[OsString]) -> Words {
        let common = root.find_subcommand("defrag").into_iter().chain(root.find_subcommand("zk"));
        let common: Vec<&Arg> = common.flat_map(Command::get_arguments).collect();
        let mut command = root;
        let mut rest = arguments;
        let mut path = Vec::new();
        let mut leading_options = Vec::new();
        while command.has_subcommands()
            && let Some(word) = rest.first()
        {
            let word = word.to_string_lossy();
            if let Some(child) = command.find_subcommand(&*word) {
                path.push(child.get_name().to_owned());
                command = child;
                rest = &rest[1..];
            } else if let Some(option) =
                common.iter().find_map(|arg| rest.get(..word_count(arg, &word)?))
            {
                leading_options.extend_from_slice(option);
                rest = &rest[option.len()..];
            } else {
                break;
            }
        }
        Words { path, leading_options, rest: rest.to_vec() }
    }

    /// The command line with its options after the last name, if that differs. Servers parse their
    /// own command lines.
    pub(crate) fn reordered(&self) -> Option<Vec<OsString>> {
        let is_server = self.path.first().is_some_and(|name| name == "etcd" || name == "zookeeper");
        let names = self.path.iter().map(OsString::from);
        match self.path[..] {
            _ if is_server || self.leading_options.is_empty() => None,
            // Let the error name the unknown command.
            [] => (!self.rest.is_empty()).then(|| [&self.rest[..], &self.leading_options].concat()),
            _ => {
                Some(names.chain(self.leading_options.iter().chain(&self.rest).cloned()).collect())
            }
        }
    }

    /// Names the equivalent of a command or option that Quorate's own clients lack.
    pub(crate) fn hint(&self) -> Option<String> {
        let path = self.path.join(" ");
        let first = self.rest.first().map(|word| word.to_string_lossy()).unwrap_or_default();
        if path.is_empty() && ["lock", "elect", "make-mirror", "downgrade"].contains(&&*first) {
            return Some(etcdctl_hint(&first));
        }
        // Only `zk config` rejects `-w json`.
        let has_format = path != "zk config"
            && self.rest.iter().any(|word| word == "json" || word == "table" || word == "simple");
        let is_given = |word: &&str| {
            self.rest.iter().any(|given| given == word) && !(*word == "-w" && has_format)
        };
        let applies = |command: &str, word: &&str| match word.starts_with('-') {
            true => path.starts_with(command) && is_given(word),
            false => path == command && first == *word,
        };
        HINTS
            .iter()
            .find(|(command, words, _)| words.iter().any(|word| applies(command, word)))
            .map(|(.., hint)| (*hint).to_owned())
    }
}

pub(crate) fn etcdctl_hint(command: &str) -> String {
    format!(
        "{command} is a command of etcdctl; run `etcdctl {command}`, where etcdctl may be a link \
         to this program"
    )
}

/// Returns how many words the option takes, including `word`, or `None` if `word` is not this
/// option.
fn word_count(arg: &Arg, word: &str) -> Option<usize> {
    let has_value = match word.strip_prefix("--") {
        Some(long) => {
            let name = long.split('=').next()?;
            arg.get_long()
                .into_iter()
                .chain(arg.get_all_aliases().into_iter().flatten())
                .find(|known| *known == name)?;
            name != long
        }
        None => !word.strip_prefix('-')?.strip_prefix(arg.get_short()?)?.is_empty(),
    };
    Some(if !has_value && arg.get_action().takes_values() && !arg.is_require_equals_set() {
        2
    } else {
        1
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;

    fn words(line: &str) -> Words {
        Words::split(&Cli::definition(), &line.split(' ').map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn common_options_move_behind_the_command() {
        for (line, expected) in [
            ("--endpoints a:1 get k", Some("get --endpoints a:1 k")),
            (
                "--user status -wjson member --servers=a:1 list",
                Some("member list --user status -wjson --servers=a:1"),
            ),
            (
                "--insecure-skip-tls-verify endpoint --cluster status",
                Some("endpoint status --insecure-skip-tls-verify --cluster"),
            ),
            ("--json put -- --timeout 1", Some("put --json -- --timeout 1")),
            ("--jaas f zk ls /", Some("zk ls --jaas f /")),
            ("--json gte k", Some("gte k --json")),
            ("--cacert ca.crt etcd", None),
            ("--prefix del k", None),
            ("--endpoints", None),
        ] {
            let reordered = words(line).reordered().map(|words| words.join(" ".as_ref()));
            assert_eq!(reordered, expected.map(OsString::from), "{line}");
        }
    }

    #[test]
    fn hint_names_the_equivalent() {
        for (line, expected) in [
            ("--endpoints a:1 lock name", "`etcdctl lock`"),
            ("zk --servers a:1 deleteall /a", "zk rm -r"),
            ("zk -server a:1 ls /", "--servers"),
            ("zk get -w /a", "zk watch"),
            ("zk config -w json", "--json"),
            ("cluster-health", "quorate status"),
        ] {
            assert!(words(line).hint().is_some_and(|hint| hint.contains(expected)), "{line}");
        }
        for line in ["get lock --prefx", "zk set a sync", "zk get -w json"] {
            assert_eq!(words(line).hint(), None, "{line}");
        }
    }
}
