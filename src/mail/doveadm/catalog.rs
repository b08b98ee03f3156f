//! What the proxy knows of doveadm's commands, as Dovecot 2.3 and 2.4 with their plugins have them.

/// Where a command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// The command runs on the backend of its user.
    User,
    /// The command runs on each backend in turn. Their rows are joined.
    AllBackends,
    /// The command runs on the first backend that can be reached.
    AnyBackend,
    /// The proxy answers the command from its own sessions.
    Proxy,
    /// The command means one machine, so a proxy cannot route it.
    OneMachine,
}

/// One command. An entry for one machine stands for all commands that begin with its words.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub name: &'static str,
    pub scope: Scope,
    /// The command's own short options, as getopt writes them. A leading `+` says that the first operand ends the
    /// options.
    pub options: &'static str,
    pub rows: Rows,
}

/// Whether a command prints rows. Without rows no client misses a column with the user's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rows {
    Always,
    Never,
    /// Only with this short option, or its long form.
    WithOption(u8),
}

const fn prints(name: &'static str, options: &'static str) -> Entry {
    Entry {
        name,
        scope: Scope::User,
        options,
        rows: Rows::Always,
    }
}

const fn silent(name: &'static str, options: &'static str) -> Entry {
    Entry {
        rows: Rows::Never,
        ..prints(name, options)
    }
}

const fn without_user(name: &'static str, scope: Scope) -> Entry {
    Entry {
        scope,
        ..prints(name, "")
    }
}

const fn machine(name: &'static str) -> Entry {
    without_user(name, Scope::OneMachine)
}

/// A command that is not listed, as one of a plugin. It needs a user.
const UNLISTED: Entry = prints("", "");

/// `sync` or `backup`. They print only the state that `-s` asks for.
const fn dsync(name: &'static str) -> Entry {
    Entry {
        rows: Rows::WithOption(b's'),
        ..prints(name, "+1dEfNPRUa:e:g:I:l:m:n:O:p:r:s:t:T:x:")
    }
}

/// The first match counts. An option that one version lacks makes that version refuse the whole command, so one list
/// serves both.
const COMMANDS: &[Entry] = &[
    silent("acl add", ""),
    silent("acl debug", ""),
    silent("acl delete", ""),
    prints("acl get", "m"),
    silent("acl recalc", ""),
    silent("acl remove", ""),
    silent("acl set", ""),
    silent("altmove", "r"),
    dsync("backup"),
    prints("batch", "+"),
    silent("copy", ""),
    silent("deduplicate", "m"),
    silent("dsync-server", "EUr:T:"),
    silent("expunge", "d"),
    silent("flags add", ""),
    silent("flags remove", ""),
    silent("flags replace", ""),
    silent("force-resync", "f"),
    silent("fts expand", ""),
    silent("fts lookup", ""),
    silent("fts optimize", ""),
    silent("fts rescan", ""),
    silent("import", "sp:U:"),
    silent("index", "qn:"),
    prints("mailbox cache decision", "ad:f:l:"),
    silent("mailbox cache purge", ""),
    silent("mailbox create", "sg:"),
    prints("mailbox cryptokey password", "CNOn:o:"),
    silent("mailbox delete", "ersZ"),
    prints("mailbox list", "78s"),
    prints("mailbox metadata get", "s"),
    prints("mailbox metadata list", "ps"),
    silent("mailbox metadata set", "s"),
    silent("mailbox metadata unset", "s"),
    prints("mailbox path", "t:"),
    silent("mailbox rename", "s"),
    prints("mailbox status", "tf:"),
    silent("mailbox subscribe", ""),
    silent("mailbox unsubscribe", ""),
    silent("mailbox update", "g:H:N:P:R:V:"),
    silent("move", ""),
    silent("purge", ""),
    silent("quota recalc", ""),
    silent("save", "g:m:r:U:"),
    silent("sieve activate", ""),
    silent("sieve deactivate", ""),
    silent("sieve delete", "a"),
    silent("sieve put", "a"),
    silent("sieve rename", ""),
    dsync("sync"),
    without_user("auth cache flush", Scope::AllBackends),
    without_user("kick", Scope::AllBackends),
    without_user("who", Scope::AllBackends),
    without_user("user", Scope::AnyBackend),
    without_user("proxy kick", Scope::Proxy),
    without_user("proxy list", Scope::Proxy),
    machine("auth"),
    machine("compress-connect"),
    machine("config"),
    machine("dict"),
    machine("director"),
    machine("dump"),
    machine("exec"),
    machine("fs"),
    machine("help"),
    machine("indexer"),
    machine("instance"),
    machine("log"),
    machine("mailbox mutf7"),
    machine("oldstats"),
    machine("penalty"),
    machine("process"),
    machine("proxy"),
    machine("pw"),
    machine("reload"),
    machine("replicator"),
    machine("service"),
    machine("sis"),
    machine("stats"),
    machine("stop"),
    machine("zlibconnect"),
];

impl Entry {
    /// Whether a command begins with these fields. Its words may stand in one field or in several.
    fn matches(&self, fields: &[impl AsRef<[u8]>]) -> bool {
        let mut name = self.name.as_bytes();
        for field in fields.iter().map(AsRef::as_ref) {
            match (name.strip_prefix(field), field.strip_prefix(name)) {
                (Some([]), _) => return true,
                (Some([b' ', rest @ ..]), _) => name = rest,
                (_, Some([b' ', ..])) => return self.scope == Scope::OneMachine,
                _ => break,
            }
        }
        false
    }
}

/// The entry for the command that these fields begin with.
pub(super) fn find(fields: &[impl AsRef<[u8]>]) -> &'static Entry {
    let found = COMMANDS.iter().find(|entry| entry.matches(fields));
    found.unwrap_or(&UNLISTED)
}
