//! A backend's side of LMTP.

use std::io;

use super::peer::{MAX_MAIL, Peer};

/// As many as RFC 5321 asks a server to accept.
const MAX_RECIPIENTS: usize = 100;

/// Serves one connection to its end.
pub(super) fn serve(peer: &mut Peer) -> io::Result<()> {
    let ip = peer.backend();
    peer.say(&format!("220 Demo backend {ip} ready.\r\n"))?;
    let mut recipients = Vec::new();
    loop {
        let line = peer.line()?;
        let response = match line.get(..4).unwrap_or_default() {
            "QUIT" => return peer.say("221 2.0.0 Bye\r\n"),
            "MAIL" => {
                recipients.clear();
                "250 OK\r\n".to_owned()
            }
            "RCPT" if recipients.len() >= MAX_RECIPIENTS => {
                "452 4.5.3 Too many recipients\r\n".to_owned()
            }
            "RCPT" => {
                recipients.extend(line.split(['<', '>']).nth(1).map(str::to_owned));
                "250 OK\r\n".to_owned()
            }
            "DATA" => {
                peer.say("354 OK\r\n")?;
                let mail = read_mail(peer)?;
                for recipient in &recipients {
                    peer.state().store(recipient, &mail);
                }
                format!("250 2.0.0 Saved on {ip}\r\n").repeat(recipients.len())
            }
            _ => "250 OK\r\n".to_owned(),
        };
        peer.say(&response)?;
    }
}

/// Reads up to the line with one dot. What is beyond [`MAX_MAIL`] is dropped.
fn read_mail(peer: &mut Peer) -> io::Result<String> {
    let mut mail = String::new();
    let mut line = peer.line()?;
    while line != ".\r\n" {
        if mail.len() < MAX_MAIL {
            mail += line.strip_prefix('.').unwrap_or(&line);
        }
        line = peer.line()?;
    }
    Ok(mail)
}
