//! The words that a trace may print. A name that is not listed here could be a password, or a line of a message.

use crate::Protocol;

/// What a trace may show of a command's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Secrecy {
    /// The arguments are shown on request.
    Plain,
    /// The arguments are a script or have an access token, and are never shown.
    Private,
    /// The arguments are credentials, and so is all that the client sends until the final response.
    Credentials,
}

const IMAP: &[&str] = &[
    "APPEND",
    "CANCELUPDATE",
    "CAPABILITY",
    "CHECK",
    "CLOSE",
    "COMPRESS",
    "COPY",
    "CREATE",
    "DELETE",
    "DELETEACL",
    "ENABLE",
    "ESEARCH",
    "EXAMINE",
    "EXPUNGE",
    "FETCH",
    "GETACL",
    "GETMETADATA",
    "GETQUOTA",
    "GETQUOTAROOT",
    "ID",
    "IDLE",
    "LANGUAGE",
    "LIST",
    "LISTRIGHTS",
    "LOGOUT",
    "LSUB",
    "MOVE",
    "MYRIGHTS",
    "NAMESPACE",
    "NOOP",
    "NOTIFY",
    "RENAME",
    "REPLACE",
    "RESETKEY",
    "SEARCH",
    "SELECT",
    "SETACL",
    "SETQUOTA",
    "SORT",
    "STARTTLS",
    "STATUS",
    "STORE",
    "SUBSCRIBE",
    "THREAD",
    "UID COPY",
    "UID EXPUNGE",
    "UID FETCH",
    "UID MOVE",
    "UID REPLACE",
    "UID SEARCH",
    "UID SORT",
    "UID STORE",
    "UID THREAD",
    "UNAUTHENTICATE",
    "UNSELECT",
    "UNSUBSCRIBE",
    "XLIST",
];
const POP3: &[&str] = &[
    "CAPA", "DELE", "LANG", "LIST", "NOOP", "QUIT", "RETR", "RSET", "STAT", "STLS", "TOP", "UIDL",
    "UTF8", "XCLIENT",
];
const MANAGESIEVE: &[&str] = &[
    "CAPABILITY",
    "DELETESCRIPT",
    "GETSCRIPT",
    "HAVESPACE",
    "LISTSCRIPTS",
    "LOGOUT",
    "NOOP",
    "RENAMESCRIPT",
    "SETACTIVE",
    "STARTTLS",
    "UNAUTHENTICATE",
    "XCLIENT",
];
const SUBMISSION: &[&str] = &[
    "BDAT", "DATA", "EHLO", "ETRN", "EXPN", "HELO", "HELP", "MAIL", "NOOP", "QUIT", "RCPT", "RSET",
    "STARTTLS", "VRFY", "XCLIENT",
];

/// The names of IMAP's untagged responses that a backend sends unasked.
const UNSOLICITED: &[&str] = &[
    "BAD", "BYE", "EXISTS", "EXPUNGE", "FETCH", "FLAGS", "LIST", "METADATA", "NO", "OK", "PREAUTH",
    "RECENT", "STATUS", "VANISHED",
];

fn names(protocol: Protocol, secrecy: Secrecy) -> &'static [&'static str] {
    match (protocol, secrecy) {
        (Protocol::Imap, Secrecy::Plain) => IMAP,
        (Protocol::Imap, Secrecy::Private) => {
            &["GENURLAUTH", "SETMETADATA", "URLFETCH", "XAPPLEPUSHSERVICE"]
        }
        (Protocol::Imap, Secrecy::Credentials) => &["AUTHENTICATE", "LOGIN"],
        (Protocol::Pop3, Secrecy::Plain) => POP3,
        (Protocol::Pop3, Secrecy::Private) => &["USER"],
        (Protocol::Pop3, Secrecy::Credentials) => &["APOP", "AUTH", "PASS"],
        (Protocol::ManageSieve, Secrecy::Plain) => MANAGESIEVE,
        (Protocol::ManageSieve, Secrecy::Private) => &["CHECKSCRIPT", "PUTSCRIPT"],
        (Protocol::ManageSieve, Secrecy::Credentials) => &["AUTHENTICATE"],
        (Protocol::Submission, Secrecy::Plain) => SUBMISSION,
        (Protocol::Submission, Secrecy::Private) => &["BURL"],
        (Protocol::Submission, Secrecy::Credentials) => &["AUTH"],
    }
}

/// A command of the catalog.
pub(super) struct KnownCommand<'l> {
    pub name: &'static str,
    pub secrecy: Secrecy,
    pub arguments: &'l [u8],
}

/// The command with which `line` begins, behind IMAP's tag.
pub(super) fn command(protocol: Protocol, line: &[u8]) -> Option<KnownCommand<'_>> {
    [Secrecy::Plain, Secrecy::Private, Secrecy::Credentials]
        .into_iter()
        .find_map(|secrecy| {
            let (name, arguments) = first_word_of(names(protocol, secrecy), line)?;
            Some(KnownCommand {
                name,
                secrecy,
                arguments,
            })
        })
}

/// Whether a text has an IMAP URL that grants access to a message (RFC 4467). The CATENATE of APPEND and REPLACE may
/// have one, and the response BADURL repeats it.
pub(super) fn has_access_token(text: &[u8]) -> bool {
    const KEY: &[u8] = b"urlauth=";
    text.windows(KEY.len())
        .any(|it| it.eq_ignore_ascii_case(KEY))
}

/// The name of an untagged response. `line`: what stands behind its `* `.
pub(super) fn unsolicited(line: &[u8]) -> &'static str {
    let digits = line.iter().take_while(|byte| byte.is_ascii_digit()).count();
    first_word_of(UNSOLICITED, line[digits..].trim_ascii_start()).map_or("data", |(name, _)| name)
}

/// The one of `words` with which `line` begins, and the rest of the line.
pub(super) fn first_word_of<'l>(
    words: &[&'static str],
    line: &'l [u8],
) -> Option<(&'static str, &'l [u8])> {
    words.iter().find_map(|&word| {
        let (start, rest) = line.split_at_checked(word.len())?;
        let is_whole = matches!(rest, [] | [b' ', ..]);
        (is_whole && start.eq_ignore_ascii_case(word.as_bytes()))
            .then(|| (word, rest.trim_ascii_start()))
    })
}
