//! Tags whose only backends are down: lookups of their users wait.

use super::{Peer, Site};

/// What a reply has for such a user.
pub const NOWHERE: &str = "director_tag=nowhere";
/// What a reply has for a user of the tag `never`.
pub const NEVER: &str = "director_tag=never";

const ADMIN: &str = "nowhere-admin";
const BACKENDS: [(&str, &str); 2] = [("10.2.0.8", "never"), ("10.2.0.9", "nowhere")];

impl Site {
    /// Adds tags whose users have no backend, once [`Site::close_nowhere`] was called.
    pub fn with_nowhere(self) -> Site {
        let path = self.path(ADMIN);
        let listener = format!("[[listener]]\ntype = \"admin\"\npath = {path:?}\n");
        let [never, nowhere] = BACKENDS.map(|(ip, tag)| format!("{ip}@{tag}"));
        let servers = format!("\"10.2.0.1-10.2.0.4 {never} {nowhere}\"");
        self.set("director_mail_servers", &servers)
            .append(&listener)
    }

    /// Takes the backends of these tags out of service, at a proxy that runs.
    pub fn close_nowhere(&self) {
        let mut operator = Peer::connect(&self.path(ADMIN));
        operator.send("VERSION\tdirector-doveadm\t1\t0\n");
        operator.line();
        for (ip, _) in BACKENDS {
            operator.send(format!("HOST-DOWN\t{ip}\n"));
            assert_eq!(operator.line(), "OK");
        }
    }
}
