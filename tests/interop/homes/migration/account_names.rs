//! The backends know a user by another name than Homing does: without the default domain, or with capitals.

use std::fs;

use homing_kit::e2e::{
    Dovecot, LoginMode, Site, Version, start_dovecot, without_userdb_and_doveadm,
};
use homing_kit::manual::dovecot_block;
use homing_kit::tier::Tier;
use serde_json::Value;

use super::rig::seed_folder;
use crate::interop::rig::plain_client::PlainClient;

const OLD: usize = 0;
const NEW: usize = 1;
const KEEP_CAPITALS: [&str; 2] = [
    "auth_username_format = %u\n",
    "auth_username_format = %{user}\n",
];

/// A Dovecot 2.3 and a Dovecot 2.4 behind one proxy with a default domain. No backend has one.
struct TwoBackends(Tier<Dovecot>);

/// What differs between the sites of the tests.
#[derive(Clone, Copy, Default)]
struct Setup {
    /// The accounts of a passwd-file. Without any, the userdb is static, and knows every name.
    accounts: &'static [&'static str],
    /// Further settings of the old and of the new backend.
    settings: [&'static str; 2],
    /// Homing has a password that opens all mailboxes.
    has_logins: bool,
}

fn start_backend(site: &Site, number: usize, setup: Setup) -> Dovecot {
    let version = [Version::V23, Version::V24][number];
    let path = site.path().join(format!("accounts-{number}"));
    let line = |name| {
        format!(
            "{name}::65534:65534::{}/mail-{}/{name}\n",
            site.path().display(),
            11 + number
        )
    };
    fs::write(&path, String::from_iter(setup.accounts.iter().map(line))).expect("a file");
    let path = path.display();
    let userdb = match (number, setup.accounts) {
        (OLD, []) => "userdb {\ndriver = static\nargs = uid=nobody gid=nogroup home=@MAIL@/%u allow_all_users=yes\n}\n".to_owned(),
        (_, []) => "userdb static {\nallow_all_users = yes\nfields {\nuid = nobody\ngid = nogroup\nhome = @MAIL@/%{user}\n}\n}\n".to_owned(),
        (OLD, _) => format!("userdb {{\ndriver = passwd-file\nargs = {path}\n}}\n"),
        (_, _) => format!("userdb passwd-file {{\npasswd_file_path = {path}\n}}\n"),
    };
    let recipe = dovecot_block("docs/migrate/dovecot-2.4.md", version, "doveadm_password")
        .replace("SECRET", &site.password);
    let edit = |template: &str| {
        without_userdb_and_doveadm(template) + &userdb + &recipe + setup.settings[number]
    };
    start_dovecot(site, number, version, LoginMode::ManyPerProcess, edit)
}

impl TwoBackends {
    fn start(setup: Setup) -> TwoBackends {
        let builder = Tier::builder();
        let password = builder.site().password.clone();
        let mut builder = builder
            .backends(2, |site, number| start_backend(site, number, setup))
            .tags(&["old", "new"])
            .imap()
            .set("auth_default_domain", "\"example.org\"")
            .set("doveadm_backend_port", "24245")
            .set_path("state_path", "state")
            .set_file("user_map", "users", "* old\n")
            .set_file("username_alias_file", "aliases", "sales ben\nshop dan\n")
            .set_file("doveadm_password_file", "doveadm-password", &password);
        if setup.has_logins {
            builder = builder.set_file("migration_password_file", "migration-password", &password);
        }
        let tier = builder.start();
        tier.expect(&["user", "home", "--init"], 0, "");
        fs::write(
            tier.proxies[0].site.path("users"),
            "* old\nrequire home records\n",
        )
        .expect("a map");
        tier.expect(&["user-map", "--reload"], 0, "");
        TwoBackends(tier)
    }

    /// Gives an account of the old backend this many messages.
    fn seed(&self, account: &str, messages: u32) {
        let maildir = self.0.path(&format!("mail-11/{account}"));
        seed_folder(&maildir, 1000 + messages, &Vec::from_iter(1..=messages));
    }

    /// Runs `user migrate --yes`, which must end with this status and say this.
    #[track_caller]
    fn migrate(&self, arguments: &[&str], status: i32, text: &str) -> String {
        self.0.expect(
            &[&["user", "migrate", "--yes"], arguments].concat(),
            status,
            text,
        )
    }

    /// A login through the proxy reaches this backend, and finds this many messages.
    #[track_caller]
    fn assert_inbox(&self, user: &str, backend: usize, messages: u32) {
        let password = &self.0.site.password;
        let commands = format!("a LOGIN {user} {password}\r\nb EXAMINE INBOX\r\nc ID NIL\r\n");
        let said = PlainClient::connect(self.0.imap(0)).ask(&commands, "c ");
        let place = format!("backend={}", self.0.backend_ip(backend));
        assert!(
            said.contains(&format!("* {messages} EXISTS")) && said.contains(&place),
            "{user}: {said}"
        );
    }
}

#[test]
fn a_static_userdb_gets_the_name_that_has_mail() {
    let site = TwoBackends::start(Setup::default());
    site.seed("ann", 3);
    let refusal = "is empty, but ann is in use there: migrate the user as ann";
    site.migrate(&["ann@example.org", "new", "--dry-run"], 0, refusal);
    site.migrate(&["ann@example.org", "new"], 75, refusal);
    site.assert_inbox("ann", OLD, 3);
    site.migrate(&["ANN", "new", "--dry-run"], 0, "migrates as ann\n");
    site.migrate(
        &["ann", "new", "--report", "report"],
        0,
        "; the account is ann",
    );
    site.assert_inbox("ann", NEW, 3);
    let row: Value = serde_json::from_str(&site.0.read("report")).expect("one line");
    assert!(
        row["user"] == "ann@example.org" && row["account"] == "ann" && row["messages"] == 3,
        "{row}"
    );

    // Going back brings the new mail.
    let password = &site.0.site.password;
    let append = format!("a LOGIN ann {password}\r\nb APPEND INBOX {{6+}}\r\na: b\r\n\r\n");
    let said = PlainClient::connect(site.0.imap(0)).ask(&append, "b ");
    assert!(said.contains("b OK"), "{said}");
    site.migrate(&["ann@example.org", "old", "--overwrite"], 75, refusal);
    site.migrate(&["ann", "old"], 0, "migrated");
    site.assert_inbox("ann", OLD, 4);

    site.migrate(&["eve", "new"], 0, "the mailbox is empty");
    site.assert_inbox("eve", NEW, 0);
}

#[test]
fn an_account_without_mail_keeps_its_folders() {
    let site = TwoBackends::start(Setup::default());
    for account in ["ann", "ben@example.org"] {
        site.seed(account, 0);
        seed_folder(&site.0.path(&format!("mail-11/{account}/.Work")), 77, &[]);
    }
    site.migrate(&["ann@example.org", "new"], 75, "migrate the user as ann");
    for (name, account) in [("ann", "ann"), ("ben", "ben@example.org")] {
        site.migrate(&[name, "new"], 0, "the mailbox is empty");
        assert!(
            site.0.path(&format!("mail-12/{account}/.Work")).exists(),
            "{account}"
        );
    }
}

#[test]
fn a_list_may_have_aliases_and_address_extensions_and_leaves_no_mail_behind() {
    let site = TwoBackends::start(Setup {
        settings: ["", "auth_username_chars =\n"],
        ..Setup::default()
    });
    for (account, messages) in [
        ("ben@example.org", 1),
        ("cem@example.org", 2),
        ("shop", 3),
        ("fay", 4),
        ("fay@example.org", 1),
        ("gil+x", 5),
        ("hal@example.org", 6),
    ] {
        site.seed(account, messages);
    }
    fs::write(
        site.0.path("list"),
        "sales\ncem+lists\ndan\nfay@example.org\ngil+x\nhal\n",
    )
    .expect("a list");
    let said = site.migrate(&["--from", "list", "new"], 75, "4 migrated, 2 refused");
    assert!(said.contains("migrate the user as shop"), "{said}");
    assert!(
        said.contains("has mail for both fay@example.org and fay,"),
        "{said}"
    );
    site.assert_inbox("ben@example.org", NEW, 1);
    site.assert_inbox("cem@example.org", NEW, 2);
    site.assert_inbox("shop", OLD, 3);
    site.assert_inbox("fay", OLD, 4);
    site.assert_inbox("gil+x", NEW, 5);
    site.assert_inbox("hal@example.org", NEW, 6);
}

#[test]
fn listed_accounts_migrate_with_their_capitals_and_without_a_domain() {
    let site = TwoBackends::start(Setup {
        accounts: &["ann", "Ben", "cem", "eve"],
        settings: KEEP_CAPITALS,
        ..Setup::default()
    });
    for (account, messages) in [("ann", 1), ("Ben", 2), ("cem", 3)] {
        site.seed(account, messages);
    }
    site.migrate(&["ben", "new"], 75, "does not know the user");
    site.migrate(&["cem@example.org", "new"], 0, "; the account is cem");
    site.migrate(&["--all-of", "old", "--to", "new"], 0, "3 migrated");
    for (account, messages) in [("ann", 1), ("Ben", 2), ("cem", 3), ("eve", 0)] {
        site.assert_inbox(account, NEW, messages);
    }
}

#[test]
fn an_empty_mailbox_is_in_doubt_where_any_capitals_open_another_one() {
    let site = TwoBackends::start(Setup {
        settings: KEEP_CAPITALS,
        ..Setup::default()
    });
    site.seed("McAnn", 2);
    site.migrate(&["mcann", "new"], 75, "the backend keeps capitals");
    site.assert_inbox("McAnn", OLD, 2);
    site.migrate(&["McAnn", "new"], 0, "migrated");
    site.assert_inbox("McAnn", NEW, 2);
}

#[test]
fn a_new_backend_that_keeps_apart_what_the_old_one_joins_is_refused() {
    let drops_domain = "auth_username_format = %Ln\n";
    let site = TwoBackends::start(Setup {
        settings: [drops_domain, ""],
        ..Setup::default()
    });
    site.seed("ann", 2);
    site.migrate(&["ann", "new"], 75, "the same auth_username_format");
    site.assert_inbox("ann", OLD, 2);

    let site = TwoBackends::start(Setup {
        settings: [
            drops_domain,
            "auth_username_format = %{user | username | lower}\n",
        ],
        ..Setup::default()
    });
    site.seed("ann", 2);
    site.migrate(&["ann@example.org", "new"], 0, "; the account is ann");
    site.assert_inbox("ann", NEW, 2);
    site.assert_inbox("ann@example.org", NEW, 2);
}

#[test]
fn a_command_gets_the_account_with_and_without_logins() {
    let command =
        r#"echo "$HOMING_USER $HOMING_MAILBOX" >> names; cp -a "mail-11/$HOMING_USER" mail-12/"#;
    for has_logins in [false, true] {
        let site = TwoBackends::start(Setup {
            has_logins,
            ..Setup::default()
        });
        site.seed("ann", 2);
        site.seed("ben@example.org", 3);
        site.migrate(
            &["ann@example.org", "new", "--run", command],
            75,
            "migrate the user as ann",
        );
        site.migrate(&["ann", "new", "--run", command], 0, "migrated");
        site.migrate(&["ben", "new", "--run", command], 0, "migrated");
        assert_eq!(
            site.0.read("names"),
            "ann ann@example.org\nben@example.org ben@example.org\n"
        );
        site.assert_inbox("ann", NEW, 2);
        site.assert_inbox("ben@example.org", NEW, 3);
    }
}

#[test]
fn imapc_and_the_comparison_by_logins_use_the_account() {
    let site = TwoBackends::start(Setup {
        has_logins: true,
        ..Setup::default()
    });
    site.seed("ann", 2);
    site.seed("cem", 3);
    site.migrate(&["ann", "new"], 0, "; the account is ann");
    site.assert_inbox("ann", NEW, 2);
    let imapc = ["new", "--imapc", "--accept", "uidls"];
    site.migrate(
        &[&["cem@example.org"], &imapc[..]].concat(),
        75,
        "migrate the user as cem",
    );
    site.migrate(&[&["cem"], &imapc[..]].concat(), 0, "; the account is cem");
    site.assert_inbox("cem", NEW, 3);
}
