//! What users are told to write for the director, in the place of the rig's own lines.

use super::dovecot::Version;
use crate::manual::{block, fence};

/// What these lines say of the director, the published file must say.
const OWN: [&str; 4] = [
    "@AUTH_SOCKET@",
    "@NOTIFY_PATH@",
    "@USERDB_SOCKET@",
    "@LMTP@",
];
const OWN_BLOCKS: [&str; 2] = ["service anvil {", "unix_listener srv."];
/// What the page for 2.4 says of users.
const OWN_USERS: [&str; 2] = ["passdb passwd-file {", "userdb passwd-file {"];

/// The file of `dist/dovecot/`.
pub fn file(version: Version) -> &'static str {
    match version {
        Version::V23 => include_str!("../../../dist/dovecot/dovecot-2.3.conf"),
        Version::V24 => include_str!("../../../dist/dovecot/dovecot-2.4.conf"),
    }
}

/// A block with the file in the place of the line that includes it.
pub fn with_file(block: &str, version: Version) -> String {
    let include = format!("!include /usr/share/homing/{}.conf", fence(version));
    block.replace(&include, file(version))
}

/// The block of docs/appendix/director.md for 2.4, which has the only passdb, and includes the file. The test's
/// backends do not listen at the usual ports, so each protocol gets another one.
fn of_the_page() -> String {
    let block = block("docs/appendix/director.md", "dovecot-2.4", "passdb");
    let ports = ["IMAP", "POP3", "SIEVE", "SUBMISSION"].map(|name| {
        let protocol = name.to_lowercase();
        let port = format!("port = @PORT_{name}@");
        format!("protocol {protocol} {{\npassdb static {{\nfields {{\n{port}\n}}\n}}\n}}\n")
    });
    with_file(&block, Version::V24) + "\n" + &ports.concat()
}

/// A proxy's template that knows of its director what users are told to write.
pub fn proxy(version: Version, template: &str) -> String {
    let (own_users, told) = match version {
        Version::V23 => (&[][..], file(version).to_owned()),
        Version::V24 => (&OWN_USERS[..], of_the_page()),
    };
    let mut kept = Vec::new();
    let mut end = None;
    for line in template.lines() {
        let indent = &line[..line.len() - line.trim_start().len()];
        if end.is_none()
            && OWN_BLOCKS
                .iter()
                .chain(own_users)
                .any(|own| line.trim_start().starts_with(own))
        {
            end = Some(format!("{indent}}}"));
        } else if end.is_none() && !OWN.iter().any(|own| line.contains(own)) {
            kept.push(line);
        }
        if end.as_deref() == Some(line) {
            end = None;
        }
    }
    format!("{}\n{}", kept.join("\n"), told)
}
