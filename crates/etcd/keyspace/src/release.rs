//! The differences in how the releases of Go etcd apply an entry.
//!
//! Patch releases have changed which entries take effect, and the cluster version does not show a
//! patch release. So an entry of a mixed cluster names the release of the Go members
//! ([`Command::AsRelease`](crate::Command::AsRelease)), and is applied as that release applies it.
//! Any other entry gets every permission check, and the cluster version selects the remaining
//! rules.
//!
//! This never relaxes the checks for Quorate's own clients: the member that receives a request
//! makes them before it proposes.

/// A release of Go etcd 3.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct GoRelease {
    /// The minor version, such as 5 for 3.5.16.
    pub minor: u8,
    /// The patch version.
    pub patch: u8,
}

/// A change to Go etcd that affects which entries take effect.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fix {
    /// A permission that covers no key is rejected (authStore.RoleGrantPermission).
    ValidPermissions,
    /// `root` needs no current token for the keys of a lease (checkLeasePutsKeys).
    RootOwnsLeases,
    /// Nested transactions need permissions (checkTxnReqsPermission).
    NestedPermissions,
    /// The lease and `prev_kv` of a put need permissions in a transaction too (checkPutAuth).
    TxnPutPermissions,
    /// NOSPACE rejects nested puts (costTxnReq).
    NestedPutsNeedSpace,
    /// Raising an alarm keeps the permission checks (applierV3backend.Alarm).
    PermissionsDuringAlarms,
}

impl Fix {
    /// Whether an entry names a release without this fix.
    pub(crate) fn is_missing_in(self, release: Option<GoRelease>) -> bool {
        let [first_3_5, first_3_6, first_3_7] = match self {
            Fix::ValidPermissions => [8, 0, 0],
            Fix::RootOwnsLeases => [10, 0, 0],
            Fix::NestedPermissions => [28, 9, 0],
            Fix::TxnPutPermissions => [30, 11, 0],
            Fix::NestedPutsNeedSpace => [33, 14, 1],
            Fix::PermissionsDuringAlarms => [36, 0, 0],
        };
        release.is_some_and(|GoRelease { minor, patch }| match minor {
            ..=5 => patch < first_3_5,
            6 => patch < first_3_6,
            7 => patch < first_3_7,
            8.. => false,
        })
    }
}
