//! `user_map` before real Dovecots with separate disks: Homing's own listeners, and Dovecot's login processes and lmtp.

use std::fs;
use std::process::Command;

use homing_kit::socketmap::SocketmapServer;

use crate::interop::login::mail_proxy::visit;
use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::mixed_backends::{
    MixedBackends, OTHERS, RESIDENTS, VERSIONS, start_dovecot,
};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{
    Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, HOMING, User,
};

const SETTINGS: &str = r#"imap_backend_port = 10143
lmtp_backend_port = 10024

[[listener]]
type = "imap"
address = "@ADDRESS@:1143"

[[listener]]
type = "lmtp"
address = "@ADDRESS@:1024"
allow = "127.0.0.0/8"
"#;

#[test]
fn logins_and_mail_reach_the_home_that_the_map_names_23() {
    logins_and_mail(ALL_23);
}

#[test]
fn logins_and_mail_reach_the_home_that_the_map_names_24() {
    logins_and_mail(ALL_24);
}

fn logins_and_mail(case: Case) {
    let map = SocketmapServer::start(&[("ann", "one"), ("ben", "two")]);
    let users = ["ann", "ben", "zed"].map(User::proxied).into();
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: format!("user_map = {:?}\n{SETTINGS}", map.table()).leak(),
        ..DirectorTierSpec::new(case.homing(DirectorPlacement::SystemdLike), users)
    });
    for (number, tag) in [(0, "one"), (1, "two")] {
        let backend = tier.backend(number);
        for words in [&["remove", &backend][..], &["add", "-t", tag, &backend]] {
            let mut command = Command::new(HOMING);
            command
                .args(words)
                .arg("-a")
                .arg(tier.director.admin_socket());
            let output = command.output().expect("it starts");
            assert!(output.status.success(), "{output:?}");
        }
    }
    let mut client = Client::new();
    tier.deliver(&mut client, &["ann", "ben"], "by-dovecot");
    let mut mta = PlainClient::connect((tier.site.address(31), 1024));
    mta.ask("LHLO mta.example\r\n", "250 ");
    let envelope = "MAIL FROM:<>\r\nRCPT TO:<ann>\r\nRCPT TO:<zed>\r\nRCPT TO:<ben>\r\n";
    let answers = mta.ask(
        &format!("{envelope}BDAT 13 LAST\r\n\r\nby-homing\r\nQUIT\r\n"),
        "221",
    );
    let codes = Vec::from_iter(answers.lines().map(|it| &it[..3])).join(" ");
    assert_eq!(codes, "250 250 451 250 250 250 221", "{answers}");
    for (user, home) in [("ann", "backend-1"), ("ben", "backend-2")] {
        assert_eq!(tier.visit(&mut client, "imap", user), home);
        assert_eq!(visit(&tier, &mut client, "imap.visit", 1143, user), home);
        for token in ["by-dovecot", "by-homing"] {
            assert_eq!(tier.find_message(user, token), [home]);
        }
    }

    let mut order = tier.order("lmtp.deliver", "");
    (order["to"], order["token"]) = (["zed"].into(), "homeless".into());
    let answer = client.ask(&order).to_string();
    assert!(answer.contains("451"), "{answer}");
    let answer = client.ask(&tier.order("imap.visit", "zed")).to_string();
    assert!(
        answer.contains("[AUTHENTICATIONFAILED] Authentication failed."),
        "{answer}"
    );
}

#[test]
fn doveadm_and_quota_checks_reach_the_home_that_the_map_names() {
    let [first, second] = RESIDENTS;
    let tier = MixedBackends::start(|site| {
        let (text, path) = (site.text(), site.path("users"));
        let servers = text
            .lines()
            .find_map(|it| it.strip_prefix("director_mail_servers = "));
        let servers = servers.expect("a range").replace('-', "@old ");
        let lines = format!(
            "{first} old\n{second} new\n{} old\n{} new\n",
            OTHERS[0], OTHERS[1]
        );
        fs::write(&path, lines).expect("a file");
        site.set(
            "director_mail_servers",
            &format!("{}@new\"", servers.trim_end_matches('"')),
        )
        .set("user_map", &format!("{path:?}"))
    });
    let (doveadm, server) = (
        start_dovecot(&tier.site, VERSIONS[1], 21),
        tier.doveadm().to_string(),
    );
    // The last user of the list has no home.
    let (said, status) = doveadm.doveadm(&["mailbox", "create", "-S", &server, "-A", "Archive"]);
    assert!(
        status == Some(75) && said.contains("user_map has no home"),
        "{status:?}: {said}"
    );
    let holders = [first, second, OTHERS[0], OTHERS[1], OTHERS[2]].map(|it| tier.holders(it));
    assert_eq!(holders, [&[0][..], &[1], &[0], &[1], &[]]);

    let message = tier.site.path().join("message");
    fs::write(
        &message,
        format!("Subject: big\n\n{}", "a line\n".repeat(9000)),
    )
    .expect("a file");
    let check = |user: &str| {
        let request = format!(
            "request=smtpd_access_policy\nprotocol_state=RCPT\nrecipient={user}\nsize=60000\n\n"
        );
        PlainClient::connect_with(tier.quota_status(), &request).greeting
    };
    for (backend, user) in tier.backends.iter().zip(OTHERS) {
        let (said, status) = backend.doveadm(&["save", "-u", user, &message.display().to_string()]);
        assert_eq!(status, Some(0), "{said}");
        assert!(check(user).starts_with("action=552 "), "{user}");
    }
    assert_eq!(check(OTHERS[2]), "action=DUNNO\n");
}
