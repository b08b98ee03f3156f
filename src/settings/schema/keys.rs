//! The keys of the tables in a configuration file: `[[listener]]`, `[[health_check]]` and `[[tag]]`.

use std::sync::LazyLock;

use homing_mail::Protocol;
use homing_mail::health_check::Protocol as CheckProtocol;
use toml::de::{DeTable, DeValue};

use super::table::TABLE;
use super::value::InvalidValue;
use crate::ListenerKind;
use crate::loading::problem::Problems;
use crate::loading::unknown::unknown_in;
use crate::tier::servers::{HEALTH_PORT, RING_PORT};

/// A key of a `[[listener]]`, `[[health_check]]` or `[[tag]]` table.
pub struct ListenerKey {
    /// The key's name.
    pub name: &'static str,
    /// What is accepted.
    pub accepts: &'static str,
    /// What the key governs.
    pub about: &'static str,
}

const fn key(name: &'static str, accepts: &'static str, about: &'static str) -> ListenerKey {
    ListenerKey {
        name,
        accepts,
        about,
    }
}

/// Joins items as in "a, b or c".
fn enumeration(items: impl Iterator<Item = impl Into<String>>, conjunction: &str) -> String {
    let mut items: Vec<String> = items.map(Into::into).collect();
    let last = items.pop().unwrap_or_default();
    format!("{} {conjunction} {last}", items.join(", "))
}

/// The tables of keys are built once and keep their texts, so those may leak.
fn about_address() -> &'static str {
    let port = |it: &Protocol| Some(format!("{} ({})", it.tls_port()?, it.name()));
    let ports = enumeration(Protocol::ALL.iter().filter_map(port), "and");
    format!(
        "TCP. For mail clients without it: the protocol's usual ports, on IPv4 and IPv6. TLS begins with the first byte \
         on ports {ports}, and by STARTTLS on others; ssl changes that. For ring and health without it: this machine's \
         entry in the setting proxies. The ring has that entry's port or {RING_PORT}, and health has {HEALTH_PORT}. With \
         name: entries they listen on all addresses."
    )
    .leak()
}

/// Every key of a `[[listener]]` table. A change of listeners needs an upgrade or a restart.
pub static LISTENER_KEYS: LazyLock<Vec<ListenerKey>> = LazyLock::new(|| {
    vec![
        key(
            "type",
            enumeration(ListenerKind::all().map(ListenerKind::name), "or").leak(),
            "The protocol. Required.",
        ),
        key(
            "path",
            "an absolute path of at most 107 bytes, not directly in base_dir's login directory",
            "Unix socket or FIFO. A listener has either a path or an address.",
        ),
        key(
            "address",
            "IP:PORT, [IPv6]:PORT or *:PORT, the port 1 to 65535",
            about_address(),
        ),
        key(
            "mode",
            "permission bits as an octal string of \"0001\" to \"0777\"",
            "Who may connect, for a path. Default \"0600\".",
        ),
        key(
            "owner",
            "a user name or number",
            "Owner of the path. Default: that of the process that creates it.",
        ),
        key(
            "group",
            "a group name or number",
            "Group of the path. Default: that of the process that creates it.",
        ),
        key(
            "fifo",
            "true or false",
            "For a path of type notify: a FIFO (the default) or a socket.",
        ),
        key(
            "allow",
            "an array of networks, e.g. [\"10.0.0.0/8\", \"::1\"], or one string with items separated by spaces",
            "Networks whose clients may connect over TCP. Behind a load balancer that is the balancer's own address. Required for \
         admin, http, login, userdb, authreply, notify, lmtp, doveadm and quota-status on an address. Not for ring and health. \
         Default: everybody.",
        ),
        key(
            "haproxy",
            "true or false",
            "For mail clients: connections from haproxy_trusted_networks begin with a PROXY header of version 1 or 2, which \
         names the client. Others have none. Default false.",
        ),
        key(
            "haproxy_secured",
            "true or false",
            "Connections with such a header count as secured, so that passwords may come in clear text: for a load balancer \
         that ends TLS and does not say so (HAProxy says so with send-proxy-v2-ssl). Default false.",
        ),
        key(
            "ssl",
            "true or false",
            "For mail clients, lmtp, doveadm and quota-status on an address: true if TLS begins with the first byte, false if \
         clients ask for it by STARTTLS. Default: for mail clients by the port, as address says; else false.",
        ),
        key(
            "client_certificate",
            "no, optional or required",
            "For imap, pop3, managesieve and submission: clients are asked for a certificate of ssl_server_ca_file. \
         required: nobody logs in without one, from any network. Default no.",
        ),
        key(
            "ssl_options",
            "no_ticket, or empty",
            "For the same types as ssl: no_ticket turns TLS session tickets off at this listener. Default: the global setting.",
        ),
        key(
            "backends",
            "host, host:port, IPv6 or [IPv6]:port; an array of strings, or one string with items separated by spaces",
            "Only for submission: where its logins go instead of the tier's backends, such as relays without mailboxes. \
         They are used round robin, and such logins do not enter the user table.",
        ),
        key(
            "mail_backend_haproxy",
            "true or false",
            "For imap, pop3, managesieve and submission: its logins begin with a PROXY header at the backend. Default: the \
         setting of the backend's tag, or the global one.",
        ),
        key(
            "mail_auth_headers",
            "an array of headers, e.g. [\"Auth-Port: 143\"]",
            "For imap, pop3, managesieve and submission: extra headers for the auth server. Each replaces one of the same \
         name in mail_auth_header_file.",
        ),
    ]
});

/// Every key of a `[[health_check]]` table. A change takes effect at a reload.
pub static HEALTH_KEYS: LazyLock<Vec<ListenerKey>> = LazyLock::new(|| {
    vec![
        key(
            "name",
            "a word",
            "Its name in logs and tables. Default: protocol and port, e.g. imap-143. At a tag with settings of its own @TAG \
             follows, unless tag is set.",
        ),
        key(
            "protocol",
            enumeration(CheckProtocol::ALL.iter().map(|it| it.name()), "or").leak(),
            "The protocol. tcp only connects; the others expect a greeting and a reply. Required.",
        ),
        key(
            "port",
            "1 to 65535",
            "Default: the protocol's, with tls = \"yes\" that of the protocol over TLS. A port of the backend's [[tag]] \
             comes first. Required for tcp.",
        ),
        key(
            "tls",
            "no, yes or starttls",
            "No TLS, implicit TLS, or STARTTLS. Default: yes at 993, 995 and 465 and where logins \
             begin with TLS. Elsewhere a check with a user has the TLS of logins, and any other has none.",
        ),
        key(
            "tls_verify",
            "true or false",
            "Whether an invalid certificate fails the check. Default true, except for a check without tls, tls_ca and user.",
        ),
        key(
            "tls_ca",
            "an absolute path",
            "PEM file with the CA certificates that sign those of the backends. Default: the CAs, pins and \
             exceptions of logins. Not with tls_verify = false.",
        ),
        key(
            "tls_name",
            "a host name or an address",
            "The name that certificates must have. Default: without tls_ca that of logins, else the backend's host \
             name, or its address.",
        ),
        key(
            "user",
            "a user name",
            "The test user. Only imap and pop3, with password_file. Over imap INBOX is opened as well.",
        ),
        key(
            "password_file",
            "an absolute path",
            "File with the password. The user of the process must be able to read it.",
        ),
        key(
            "mechanism",
            "plain or login",
            "AUTH PLAIN, or the protocol's own login command. Only with user. Default plain.",
        ),
        key(
            "interval",
            "a time of 1 s to 1 hour",
            "Time between two probes of a backend, with 10 % jitter. Default 10 s.",
        ),
        key(
            "timeout",
            "a time of 1 s to interval",
            "How long a probe may take. Default 5 s, or interval if that is less.",
        ),
        key(
            "rise",
            "1 to 100",
            "Consecutive successes after which a failed backend counts as healthy. Default 2.",
        ),
        key(
            "fall",
            "1 to 100",
            "Consecutive failures after which a backend counts as failed. Default 3.",
        ),
        key(
            "fall_share",
            "1 to 100",
            "A backend also counts as failed if this percentage of the last minute's probes failed. 100: \
         only fall counts. Default 60.",
        ),
        key(
            "failover",
            "true or false",
            "A backend that fails the check is taken down. false: the failure only raises an alert. Default true.",
        ),
        key(
            "tag",
            "a tag, or \"\" for none",
            "Only backends of this tag. Default: all.",
        ),
        key(
            "backends",
            "addresses or name:HOST, as an array or separated by spaces",
            "Only these backends. Default: all.",
        ),
        key(
            "haproxy",
            "true or false",
            "Probes begin with a PROXY header that names no client. Default: as mail_backend_haproxy at ports where mail clients \
         are logged in, else false.",
        ),
        key(
            "source",
            "an address of this machine",
            "Source address of the probes. Default: the system chooses.",
        ),
    ]
});

/// Every key of a `[[tag]]` table: its own, and the settings that are declared `per_tag`.
pub static TAG_KEYS: LazyLock<Vec<ListenerKey>> = LazyLock::new(|| {
    let own = [
        key(
            "name",
            "a tag, as it stands behind @ in the list of backends",
            "The backends that the table is for. Required.",
        ),
        key(
            "standby",
            "the address or name:HOST of a backend of this tag",
            "It gets users only when all other backends of the tag are down, and keeps them until homing failback. It \
             needs state_path, and must be the same on all proxies.",
        ),
        key(
            "failover",
            "automatic or manual",
            "manual: the standby takes over only by homing failover. It must be the same on all proxies. Default \
             automatic.",
        ),
        key(
            "promote_command",
            "an absolute path",
            "Program that promotes DRBD or ZFS at each failover and failback, before the first new session. Its arguments \
             are the new and the old backend. In a ring it needs director_fencing. It is killed after health_fence_timeout.",
        ),
    ];
    let about = "For the backends of this tag. Default: the global setting.";
    let settings = TABLE.iter().filter(|it| it.is_per_tag);
    let settings = settings.map(|it| key(it.name, it.accepts().leak(), about));
    own.into_iter().chain(settings).collect()
});

/// Gives `each` every table of the array `name`, with the table's byte offset. Anything else there is an error.
pub(crate) fn each_table<'p>(
    name: &str,
    (array, at): (&DeValue<'_>, usize),
    problems: &mut Problems<'p>,
    mut each: impl FnMut(&DeTable<'_>, usize, &mut Problems<'p>),
) {
    let right = format!("[[{name}]]");
    let DeValue::Array(tables) = array else {
        return problems.error(Some(at), name, "It is not an array of tables", right);
    };
    for table in tables.iter() {
        let at = table.span().start;
        match table.get_ref() {
            DeValue::Table(table) => each(table, at, problems),
            _ => problems.error(Some(at), name, "It is not a table", &right),
        }
    }
}

/// Gives `read` every known key of a table, with its value and byte offset. Returns whether all these values are valid.
pub(crate) fn read_keys(
    (name, table): (&str, &DeTable<'_>),
    keys: &[ListenerKey],
    problems: &mut Problems<'_>,
    mut read: impl FnMut(&'static str, &DeValue<'_>, usize) -> Result<(), InvalidValue>,
) -> bool {
    let mut are_valid = true;
    for (key, value) in table {
        let (full_name, at) = (format!("{name}.{}", key.get_ref()), value.span().start);
        let Some(known) = keys.iter().find(|it| it.name == *key.get_ref()) else {
            unknown_in(problems, key.span().start, name, key.get_ref(), keys);
            continue;
        };
        if let Err(invalid) = read(known.name, value.get_ref(), at) {
            problems.error(Some(at), &full_name, invalid.what, known.accepts);
            are_valid = false;
        }
    }
    are_valid
}

pub(crate) fn string<'v>(value: &'v DeValue<'_>) -> Result<&'v str, InvalidValue> {
    Ok(value.as_str().ok_or("It is not a string")?)
}

/// A string, or the digits of a decimal number.
pub(crate) fn string_or_number<'v>(value: &'v DeValue<'_>) -> Result<&'v str, InvalidValue> {
    match value {
        DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str()),
        other => string(other),
    }
}

/// The items of an array, or of a string with blanks between them.
pub(crate) fn list<T>(
    value: &DeValue<'_>,
    item: fn(&str) -> Result<T, InvalidValue>,
) -> Result<Vec<T>, InvalidValue> {
    match value {
        DeValue::String(text) => crate::grammar::items::split(text)?
            .into_iter()
            .map(item)
            .collect(),
        DeValue::Array(array) => array.iter().map(|it| item(string(it.get_ref())?)).collect(),
        _ => Err("It is neither a string nor an array".into()),
    }
}

/// As [`list`], where at least one item is required.
pub(crate) fn some<T>(
    value: &DeValue<'_>,
    item: fn(&str) -> Result<T, InvalidValue>,
) -> Result<Vec<T>, InvalidValue> {
    let items = Some(list(value, item)?).filter(|items| !items.is_empty());
    Ok(items.ok_or("It is empty")?)
}
