//! The shell command that executes a plan. It names the timeline and the position, which stay valid
//! while the archive grows.

use super::RecoverArgs;
use super::selection::Selection;
use archive::Product;
use cli::text::shell_word;

/// The shell variable that stands for a password. Further passwords get the suffixes `_2`, `_3` and
/// so on.
const PASSWORD_VARIABLE: &str = "RECOVER_PASSWORD";

pub(super) struct PlanCommand {
    pub(super) line: String,
    /// The shell variables that must hold the passwords.
    pub(super) variables: Vec<String>,
}

impl PlanCommand {
    pub(super) fn new(
        args: &RecoverArgs,
        selection: &Selection,
        product: Product,
        timeline: Option<u64>,
        point: u64,
    ) -> PlanCommand {
        let mut options = Vec::new();
        options.extend(selection.exact_keys.iter().map(|key| format!("--exact={}", quote(key))));
        options.extend(
            selection.exclusions.iter().map(|prefix| format!("--exclude={}", quote(prefix))),
        );
        options.extend(
            args.wal_dir
                .iter()
                .map(|dir| format!("--wal-dir={}", quote(dir.as_os_str().as_encoded_bytes()))),
        );
        options.extend(timeline.map(|timeline| format!("--timeline {timeline}")));
        options.push(match product {
            Product::Etcd => format!("--to-revision {point}"),
            Product::ZooKeeper => format!("--to-zxid {point:#x}"),
        });

        let mut variables = Vec::new();
        for option in args.cluster.options(product) {
            let (public, has_password) = option.without_password();
            let mut word = quote(public.as_bytes());
            if has_password {
                let suffix = if variables.is_empty() {
                    String::new()
                } else {
                    format!("_{}", variables.len() + 1)
                };
                // ZooKeeper accepts any digest password, so the shell must reject an unset
                // variable.
                word += &format!("\"${{{PASSWORD_VARIABLE}{suffix}:?}}\"");
                variables.push(format!("{PASSWORD_VARIABLE}{suffix}"));
            }
            options.push(word);
        }
        options.extend(args.overwrite.then(|| "--overwrite".to_owned()));
        options.push("--yes".to_owned());

        let operands = || {
            std::iter::once(args.archive.url.as_bytes())
                .chain(selection.prefixes.iter().map(Vec::as_slice))
        };
        let quoted = operands().map(quote).collect::<Vec<_>>().join(" ");
        let options = options.join(" ");
        let line = if operands().any(|operand| operand.starts_with(b"-")) {
            format!("quorate backup recover {options} -- {quoted}")
        } else {
            format!("quorate backup recover {quoted} {options}")
        };
        PlanCommand { line, variables }
    }
}

/// Uses `$'…'` for control characters and invalid UTF-8, which the output would otherwise escape
/// into another key.
fn quote(word: &[u8]) -> String {
    match str::from_utf8(word) {
        Ok(text) if storage::escape_controls(text, &[]) == text => shell_word(text),
        _ => {
            let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"'\\!".contains(&byte);
            let escape = |&byte: &u8| {
                if is_plain(byte) { char::from(byte).to_string() } else { format!("\\{byte:03o}") }
            };
            format!("$'{}'", word.iter().map(escape).collect::<String>())
        }
    }
}
