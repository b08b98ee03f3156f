//! Deliveries through Homing's own LMTP to real backends, with recipients that a real auth looks up.

use crate::interop::login::mail_proxy::visit;
use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{
    Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, Home, User,
};

const SETTINGS: &str = r#"mail_auth = "dovecot"
imap_backend_port = 10143
lmtp_backend_port = 10024
lmtp_spool_memory = "1 M"

[[listener]]
type = "imap"
address = "@ADDRESS@:1143"

[[listener]]
type = "lmtp"
address = "@ADDRESS@:1024"
allow = "127.0.0.0/8"
"#;

#[test]
fn mail_arrives_where_its_user_logs_in_23() {
    delivers(ALL_23);
}

#[test]
fn mail_arrives_where_its_user_logs_in_24() {
    delivers(ALL_24);
}

fn delivers(case: Case) {
    let names = ["ann", "ben", "cleo", "dan"];
    let mut users = Vec::from(names.map(User::proxied));
    for (name, home) in [
        ("alias", Home::ProxiedWith("destuser=eve")),
        ("eve", Home::Proxied),
        ("local", Home::Local),
    ] {
        users.push(User {
            name: name.to_owned(),
            home,
        });
    }
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: SETTINGS,
        has_stranger: true,
        ..DirectorTierSpec::new(case.homing(DirectorPlacement::SystemdLike), users)
    });
    let mut mta = PlainClient::connect((tier.site.address(31), 1024));
    mta.ask("LHLO mta.example\r\n", "250 ");
    let recipients = names.iter().chain(&["alias", "nobody", "local"]);
    let envelope = String::from_iter(
        recipients.map(|it| format!("RCPT TO:<{it}> ORCPT=rfc822;list@example.org\r\n")),
    );
    let answers = mta.ask(
        &format!("MAIL FROM:<a@example.org> BODY=8BITMIME SIZE=9\r\n{envelope}DATA\r\n"),
        "354",
    );
    let codes = |answers: &str| Vec::from_iter(answers.lines().map(|it| &it[..3])).join(" ");
    assert_eq!(
        codes(&answers),
        "250 250 250 250 250 250 550 451 354",
        "{answers}"
    );
    // Large enough for a file in the spool.
    let text = format!("Subject: t\r\n\r\n{}", "ö line\r\n".repeat(50_000));
    let answers = mta.ask(
        &format!("{text}..\r\nx\n.\nRSET\r\nend\r\n.\r\nNOOP\r\n"),
        "250 2.0.0 OK",
    );
    assert_eq!(codes(&answers), ["250"; 6].join(" "), "{answers}");

    let mut client = Client::new();
    for name in names.into_iter().chain(["eve"]) {
        let home = visit(&tier, &mut client, "imap.visit", 1143, name);
        for part in [
            "Received: from mta.example (",
            "ö line\n.\nx\n.\nRSET\nend\n",
        ] {
            assert_eq!(
                tier.find_message(name, part),
                [home.as_str()],
                "{name}: {part}"
            );
        }
    }
    let envelope = "MAIL FROM:<>\r\nRCPT TO:<ann+lists>\r\n";
    let answers = mta.ask(
        &format!("{envelope}BDAT 8 LAST\r\n\r\nchunk\nQUIT\r\n"),
        "221",
    );
    assert_eq!(codes(&answers), "250 250 250 221", "{answers}");
    assert_eq!(
        tier.find_message("ann", "chunk"),
        tier.find_message("ann", "RSET")
    );
    tier.director.wait_log("its passdb must say proxy=y");
}
