//! The commands and flags of etcdctl.

/// Identifies a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CommandKind {
    Get,
    Put,
    Del,
    Txn,
    Watch,
    Compaction,
    AlarmList,
    AlarmDisarm,
    Defrag,
    Health,
    Status,
    HashKv,
    MoveLeader,
    MemberList,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberPromote,
    Save,
    SnapshotStatus,
    SnapshotRestore,
    Grant,
    Revoke,
    TimeToLive,
    Leases,
    KeepAlive,
    KeepAliveOnce,
    AuthEnable,
    AuthDisable,
    AuthStatus,
    UserAdd,
    UserDelete,
    UserGet,
    UserList,
    Passwd,
    GrantRole,
    RevokeRole,
    RoleAdd,
    RoleDelete,
    RoleGet,
    RoleList,
    GrantPermission,
    RevokePermission,
    Version,
    /// Etcd's own etcdctl has it. The sentence says what to use instead.
    NotHere(&'static str),
}

/// The type of a flag's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FlagKind {
    Text,
    Bool,
    Number,
    /// `5s`, `1m30s`.
    Span,
}

#[derive(Debug)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) letter: Option<char>,
    pub(super) kind: FlagKind,
    pub(super) default: &'static str,
    pub(super) help: &'static str,
}

pub(super) struct CommandDefinition {
    /// One word, or two: `get`, `member list`.
    pub(super) words: &'static str,
    pub(super) arguments: &'static str,
    pub(super) help: &'static str,
    pub(super) flags: &'static [Flag],
    pub(super) verb: CommandKind,
}

const fn text(name: &'static str, help: &'static str) -> Flag {
    Flag { name, letter: None, kind: FlagKind::Text, default: "", help }
}

const fn switch(name: &'static str, help: &'static str) -> Flag {
    Flag { name, letter: None, kind: FlagKind::Bool, default: "false", help }
}

const fn number(name: &'static str, help: &'static str) -> Flag {
    Flag { name, letter: None, kind: FlagKind::Number, default: "0", help }
}

const fn span(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, letter: None, kind: FlagKind::Span, default, help }
}

const fn lettered(letter: char, flag: Flag) -> Flag {
    Flag { letter: Some(letter), ..flag }
}

const fn unless(default: &'static str, flag: Flag) -> Flag {
    Flag { default, ..flag }
}

/// Those that every command takes, each also as a variable: `--endpoints` is `ETCDCTL_ENDPOINTS`.
pub(super) const GLOBAL: &[Flag] = &[
    text("cacert", "authorities that the members' certificates come from"),
    text("cert", "the certificate that members are shown"),
    span("command-timeout", "5s", "how long a command may take"),
    switch("debug", "taken, without effect"),
    span("dial-timeout", "2s", "how long a connection may take"),
    lettered('d', text("discovery-srv", "not built: name the members with --endpoints")),
    text("discovery-srv-name", "not built: name the members with --endpoints"),
    unless("127.0.0.1:2379", text("endpoints", "members to ask, apart by commas")),
    switch("hex", "keys and values as hexadecimal numbers"),
    unless("true", switch("insecure-discovery", "taken, without effect")),
    switch("insecure-skip-tls-verify", "do not check the members' certificates"),
    unless("true", switch("insecure-transport", "false: use TLS for endpoints without a scheme")),
    span("keepalive-time", "2s", "taken, without effect"),
    span("keepalive-timeout", "6s", "taken, without effect"),
    text("key", "the key of --cert"),
    text("password", "the password of --user"),
    text("user", "log in as NAME or NAME:PASSWORD"),
    lettered('w', unless("simple", text("write-out", "how to print: simple, table, json, fields or protobuf"))),
];

const PREFIX: Flag = switch("prefix", "all keys that begin with KEY");
const FROM_KEY: Flag = switch("from-key", "all keys from KEY on");
const PREV_KV: Flag = switch("prev-kv", "tell what the key held before, too");
const CLUSTER: Flag = switch("cluster", "ask all members of the cluster");
const PEER_URLS: Flag = text("peer-urls", "where other members find it, apart by commas");
const INTERACTIVE: Flag = unless("true", switch("interactive", "false: read the password from standard input"));

const fn command(
    words: &'static str,
    arguments: &'static str,
    help: &'static str,
    flags: &'static [Flag],
    verb: CommandKind,
) -> CommandDefinition {
    CommandDefinition { words, arguments, help, flags, verb }
}

pub(super) const COMMANDS: &[CommandDefinition] = &[
    command("alarm disarm", "", "End all alarms", &[], CommandKind::AlarmDisarm),
    command("alarm list", "", "List all alarms", &[], CommandKind::AlarmList),
    command("auth disable", "", "Everybody may do everything", &[], CommandKind::AuthDisable),
    command("auth enable", "", "Clients have to log in", &[], CommandKind::AuthEnable),
    command("auth status", "", "Whether clients have to log in", &[], CommandKind::AuthStatus),
    command(
        "check",
        "perf|datascale",
        "Not here: see quorate bench etcd",
        &[],
        CommandKind::NotHere("check is not built here; `quorate bench etcd` measures a cluster"),
    ),
    command(
        "compaction",
        "REVISION",
        "Forget history up to a revision",
        &[switch("physical", "wait until the room is free, too")],
        CommandKind::Compaction,
    ),
    command(
        "completion",
        "SHELL",
        "Not here: see quorate completion",
        &[],
        CommandKind::NotHere("completion is not built here; `quorate completion SHELL` completes the commands of quorate"),
    ),
    command(
        "defrag",
        "",
        "Answered, and needless: members give back their room by themselves",
        &[CLUSTER, text("data-dir", "not built: a stopped member has nothing to gain either")],
        CommandKind::Defrag,
    ),
    command(
        "del",
        "KEY [RANGE_END]",
        "Delete a key, or many",
        &[PREFIX, PREV_KV, FROM_KEY, switch("range", "taken, without effect")],
        CommandKind::Del,
    ),
    command(
        "elect",
        "ELECTION [PROPOSAL]",
        "Not here: use etcd's own etcdctl",
        &[lettered('l', switch("listen", "only look on"))],
        CommandKind::NotHere("elect is not built here; etcd's own etcdctl and the v3election API work with these members"),
    ),
    command(
        "endpoint hashkv",
        "",
        "The checksum of each endpoint's history",
        &[CLUSTER, number("rev", "up to this revision; 0: all")],
        CommandKind::HashKv,
    ),
    command("endpoint health", "", "Whether each endpoint answers with a quorum behind it", &[CLUSTER], CommandKind::Health),
    command("endpoint status", "", "How each endpoint is", &[CLUSTER], CommandKind::Status),
    command(
        "get",
        "KEY [RANGE_END]",
        "Read a key, or many",
        &[
            unless("l", text("consistency", "l: confirmed by a quorum; s: whatever the member has")),
            switch("count-only", "only how many there are; with -w fields"),
            FROM_KEY,
            switch("keys-only", "keys without their values"),
            number("limit", "at most so many; 0: all"),
            text("order", "ASCEND or DESCEND"),
            PREFIX,
            switch("print-value-only", "values without their keys; with -w simple"),
            number("rev", "as of this revision; 0: now"),
            text("sort-by", "CREATE, KEY, MODIFY, VALUE or VERSION"),
        ],
        CommandKind::Get,
    ),
    command("lease grant", "TTL", "Make a lease that lives so many seconds", &[], CommandKind::Grant),
    command(
        "lease keep-alive",
        "ID",
        "Renew a lease until it is stopped",
        &[switch("once", "once only")],
        CommandKind::KeepAlive,
    ),
    command("lease list", "", "The ids of all leases", &[], CommandKind::Leases),
    command("lease revoke", "ID", "End a lease and delete its keys", &[], CommandKind::Revoke),
    command(
        "lease timetolive",
        "ID",
        "How long a lease still lives",
        &[switch("keys", "and which keys go with it")],
        CommandKind::TimeToLive,
    ),
    command(
        "lock",
        "NAME [COMMAND …]",
        "Not here: use etcd's own etcdctl",
        &[number("ttl", "how long the lock outlives its holder")],
        CommandKind::NotHere("lock is not built here; etcd's own etcdctl and the v3lock API work with these members"),
    ),
    command(
        "make-mirror",
        "DESTINATION",
        "Not here: use etcd's own etcdctl",
        &[],
        CommandKind::NotHere("make-mirror is not built here; etcd's own etcdctl works with these members"),
    ),
    command(
        "member add",
        "NAME",
        "Add a member",
        &[PEER_URLS, switch("learner", "it does not vote until it is promoted")],
        CommandKind::MemberAdd,
    ),
    command("member list", "", "List the members", &[], CommandKind::MemberList),
    command("member promote", "ID", "Let a learner vote", &[], CommandKind::MemberPromote),
    command("member remove", "ID", "Remove a member for good", &[], CommandKind::MemberRemove),
    command("member update", "ID", "Tell where a member is now", &[PEER_URLS], CommandKind::MemberUpdate),
    command("move-leader", "ID", "Let another member lead; ask the one that leads", &[], CommandKind::MoveLeader),
    command(
        "put",
        "KEY [VALUE]",
        "Write a key; its value is read from standard input if absent",
        &[
            unless("0", text("lease", "the lease, in hexadecimal, with which the key goes")),
            PREV_KV,
            switch("ignore-value", "leave the value as it is"),
            switch("ignore-lease", "leave the lease as it is"),
        ],
        CommandKind::Put,
    ),
    command("role add", "ROLE", "Add a role", &[], CommandKind::RoleAdd),
    command("role delete", "ROLE", "Delete a role", &[], CommandKind::RoleDelete),
    command("role get", "ROLE", "What a role permits", &[], CommandKind::RoleGet),
    command(
        "role grant-permission",
        "ROLE read|write|readwrite KEY [END]",
        "Permit a role a key, or many",
        &[PREFIX, FROM_KEY],
        CommandKind::GrantPermission,
    ),
    command("role list", "", "List all roles", &[], CommandKind::RoleList),
    command(
        "role revoke-permission",
        "ROLE KEY [END]",
        "Take a permission from a role",
        &[PREFIX, FROM_KEY],
        CommandKind::RevokePermission,
    ),
    command("snapshot restore", "FILE", "Make a member of a new cluster of a snapshot", RESTORE, CommandKind::SnapshotRestore),
    command("snapshot save", "FILE", "Save all keys into a file", &[], CommandKind::Save),
    command("snapshot status", "FILE", "What a snapshot file holds", &[], CommandKind::SnapshotStatus),
    command(
        "txn",
        "",
        "Compare, then do one thing or the other; read from standard input",
        &[lettered('i', switch("interactive", "taken, without effect"))],
        CommandKind::Txn,
    ),
    command(
        "user add",
        "NAME[:PASSWORD]",
        "Add a user",
        &[INTERACTIVE, text("new-user-password", "his password"), switch("no-password", "he logs in by his certificate")],
        CommandKind::UserAdd,
    ),
    command("user delete", "NAME", "Delete a user", &[], CommandKind::UserDelete),
    command("user get", "NAME", "The roles of a user", &[switch("detail", "and what they permit")], CommandKind::UserGet),
    command("user grant-role", "NAME ROLE", "Give a user a role", &[], CommandKind::GrantRole),
    command("user list", "", "List all users", &[], CommandKind::UserList),
    command("user passwd", "NAME", "Give a user another password", &[INTERACTIVE], CommandKind::Passwd),
    command("user revoke-role", "NAME ROLE", "Take a role from a user", &[], CommandKind::RevokeRole),
    command("version", "", "Which version this is", &[], CommandKind::Version),
    command(
        "watch",
        "KEY [RANGE_END]",
        "Print what happens to a key, or many",
        &[
            lettered('i', switch("interactive", "not built")),
            PREFIX,
            number("rev", "from this revision on; 0: from now on"),
            PREV_KV,
            switch("progress-notify", "be told now and then how far the member is"),
        ],
        CommandKind::Watch,
    ),
];

/// What `snapshot restore` takes, here and in etcdutl.
pub(super) const RESTORE: &[Flag] = &[
    text("data-dir", "the new member's folder"),
    text("wal-dir", "where it is to keep its log, if apart"),
    unless("default=http://localhost:2380", text("initial-cluster", "all members of the new cluster")),
    unless("etcd-cluster", text("initial-cluster-token", "a word that goes into the new cluster's ids")),
    unless("http://localhost:2380", text("initial-advertise-peer-urls", "where the others find the new member")),
    unless("default", text("name", "the new member's name")),
    switch("skip-hash-check", "take also a file without a checksum"),
    number("bump-revision", "by how much to raise the revision"),
    switch("mark-compacted", "compact at the raised revision"),
    number("initial-memory-map-size", "taken, without effect"),
];
