//! The manual's block switches Dovecot's own penalty off.

use homing_kit::e2e::{LoginMode, Site, Version, backend_address, start_dovecot};
use homing_kit::manual::block;
use homing_kit::tier::IMAP_BACKEND_PORT;

use crate::interop::rig::plain_client::PlainClient;

const WEBMAIL: &str = "198.51.100.7";

#[test]
fn a_backend_counts_a_webmails_typo_unless_it_has_the_block() {
    let site = Site::new();
    let off = block("docs/guides/backends.md", "conf", "anvil-auth-penalty");
    let cases = [Version::V23, Version::V24].map(|version| [(version, ""), (version, &*off)]);
    let typos = cases
        .as_flattened()
        .iter()
        .enumerate()
        .map(|(number, &(version, more))| {
            let edit = |template: &str| format!("{template}\n{more}");
            let backend = start_dovecot(&site, number, version, LoginMode::OnePerProcess, edit);
            let mut client =
                PlainClient::connect((backend_address(&site, number), IMAP_BACKEND_PORT));
            client.send(&format!(
                "i ID (\"x-originating-ip\" \"{WEBMAIL}\")\r\na LOGIN ann typo\r\n"
            ));
            (backend, client, more.is_empty())
        });
    // Dovecot delays each rejection, so all are begun first.
    for (backend, mut client, has_penalty) in Vec::from_iter(typos) {
        let said = client.ask("", "a ");
        assert!(said.contains("a NO [AUTHENTICATIONFAILED]"), "{said}");
        let (penalties, status) = backend.doveadm(&["penalty"]);
        assert_eq!(status, Some(0), "{penalties}");
        assert_eq!(penalties.contains(WEBMAIL), has_penalty, "{penalties}");
        if !has_penalty {
            let said = client.ask(&format!("b LOGIN ann {}\r\n", site.password), "b ");
            assert!(said.contains("b OK"), "{said}");
        }
    }
}
