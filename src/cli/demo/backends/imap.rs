//! A backend's side of IMAP. Each mailbox has one mail: the last that was stored, or else one that names the backend.

use std::io;

use homing_mail::wrong_password::PREFIX;

use super::peer::{MAX_MAIL, Peer};

const OFFER: &str = "IMAP4rev1 SASL-IR ID";
/// In the response to `ID` the backend's address stands after this.
pub(in crate::demo) const MARK: &str = "backend=";

/// Serves one connection to its end.
pub(super) fn serve(peer: &mut Peer) -> io::Result<()> {
    let ip = peer.backend();
    peer.say(&format!(
        "* OK [CAPABILITY {OFFER}] Demo backend {ip} ready.\r\n"
    ))?;
    let mut user = String::new();
    loop {
        let line = peer.line()?;
        let mut words = line.split_whitespace();
        let tag = words.next().unwrap_or_default();
        // `UID FETCH` and `FETCH` differ in what is not looked at here.
        let name = words.find(|word| !word.eq_ignore_ascii_case("UID"));
        let untagged = match name.unwrap_or_default().to_ascii_uppercase().as_str() {
            "LOGOUT" => return peer.say(&format!("* BYE Logging out.\r\n{tag} OK Done.\r\n")),
            "CAPABILITY" => format!("* CAPABILITY {OFFER}\r\n"),
            "ID" => format!("* ID (\"name\" \"Homing demo\" \"remark\" \"{MARK}{ip}\")\r\n"),
            "LIST" => "* LIST () \"/\" INBOX\r\n".to_owned(),
            "SELECT" | "EXAMINE" => {
                "* 1 EXISTS\r\n* FLAGS ()\r\n* OK [UIDVALIDITY 1] Valid.\r\n".to_owned()
            }
            "SEARCH" => "* SEARCH 1\r\n".to_owned(),
            "FETCH" => fetch(peer, &user),
            "APPEND" => {
                let Some(length) = literal_length(&line) else {
                    peer.say(&format!(
                        "{tag} NO The demo takes {MAX_MAIL} bytes at most.\r\n"
                    ))?;
                    continue;
                };
                append(peer, &user, length)?;
                String::new()
            }
            "LOGIN" => {
                if has_wrong_password(&line) {
                    peer.say(&format!(
                        "{tag} NO [AUTHENTICATIONFAILED] Wrong password.\r\n"
                    ))?;
                    continue;
                }
                user = words.next().unwrap_or_default().replace('"', "");
                peer.log_in(&user);
                String::new()
            }
            "AUTHENTICATE" | "NOOP" | "CLOSE" => String::new(),
            name => {
                peer.say(&format!("{tag} BAD The demo does not know {name:?}.\r\n"))?;
                continue;
            }
        };
        peer.say(&format!("{untagged}{tag} OK Done.\r\n"))?;
    }
}

/// Whether a LOGIN has the password by which a proxy tests its backends.
fn has_wrong_password(line: &str) -> bool {
    let password = line.split_whitespace().next_back().unwrap_or_default();
    password.trim_start_matches('"').starts_with(PREFIX)
}

fn fetch(peer: &Peer, user: &str) -> String {
    let ip = peer.backend();
    let stored = peer.state().mail_of(user).map(str::to_owned);
    let mail = stored.unwrap_or_else(|| format!("Subject: Hello\r\n\r\nThis mail is on {ip}.\r\n"));
    format!("* 1 FETCH (UID 1 BODY[] {{{}}}\r\n{mail})\r\n", mail.len())
}

/// The length of the literal that a line announces. `None`: there is none, or it is longer than [`MAX_MAIL`].
fn literal_length(line: &str) -> Option<usize> {
    let (_, length) = line.trim_end().strip_suffix('}')?.rsplit_once('{')?;
    length.parse().ok().filter(|length| *length <= MAX_MAIL)
}

fn append(peer: &mut Peer, user: &str, length: usize) -> io::Result<()> {
    peer.say("+ OK\r\n")?;
    let mail = peer.literal(length)?;
    // The end of the command's line.
    peer.line()?;
    peer.state().store(user, &mail);
    Ok(())
}
