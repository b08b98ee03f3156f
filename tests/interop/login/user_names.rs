//! Homing and Dovecot agree on whose mailbox a login opens.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;

use sha2::{Digest, Sha256};

use homing_kit::base64::base64;

use crate::interop::login::mail_proxy::BY_DEFAULT;
use crate::interop::rig::cases::ALL_23;
use crate::interop::rig::mail_only as lone;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{
    DirectorPlacement, DirectorTier, DirectorTierSpec, Dovecot, PATIENCE, Site, User, Version,
    wait_until,
};

const TOKEN_KEY: &[u8] = b"the key of this test's tokens";

/// Logs in by IMAP. `None`: the login is refused.
fn log_in(server: (Ipv4Addr, u16), mechanism: &str, message: &str) -> Option<PlainClient> {
    let mut client = PlainClient::connect(server);
    let login = format!("a AUTHENTICATE {mechanism} {}\r\n", base64(message));
    client.ask(&login, "a ").contains("a OK ").then_some(client)
}

#[test]
fn lookups_and_the_proxy_agree_on_capitals_outside_ascii() {
    let names = ["Ömer", "Özlem", "Émile", "Åsa", "Иван", "Ümit"];
    let users = names.into_iter().map(User::proxied).collect();
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: BY_DEFAULT,
        ..DirectorTierSpec::new(ALL_23.homing(DirectorPlacement::SystemdLike), users)
    });
    let dovecot = tier.order("imap.visit", "");
    let host = dovecot["host"].as_str().and_then(|it| it.parse().ok());
    let port = dovecot["port"].as_u64().and_then(|it| it.try_into().ok());
    let proxies = [
        host.zip(port).expect("an address"),
        (tier.site.address(31), 1143),
    ];
    for name in names {
        let [by_lookup, by_homing] = proxies.map(|proxy| {
            let message = format!("\0{name}\0{}", tier.site.password);
            let mut client = log_in(proxy, "PLAIN", &message).expect(name);
            client.ask("b ID NIL\r\n", "* ID")
        });
        assert!(by_lookup.contains("backend="), "{by_lookup}");
        assert_eq!(by_lookup, by_homing, "{name}");
    }
}

/// A JSON Web Token that Dovecot verifies with [`TOKEN_KEY`].
fn token(user: &str) -> String {
    let url = |bytes: &[u8]| {
        base64(bytes)
            .replace('+', "-")
            .replace('/', "_")
            .replace('=', "")
    };
    let claims = format!(r#"{{"sub":"{user}","email":"{user}","iat":1,"exp":4000000000}}"#);
    let head = br#"{"alg":"HS256","typ":"JWT"}"#;
    let text = format!("{}.{}", url(head), url(claims.as_bytes()));
    // HMAC, RFC 2104.
    let keyed = |pad: u8, message: &[u8]| {
        let key = TOKEN_KEY.iter().chain(&[0; 64]).take(64);
        let key: Vec<u8> = key.map(|byte| byte ^ pad).collect();
        Sha256::digest([&key, message].concat())
    };
    format!(
        "{text}.{}",
        url(&keyed(0x5c, &keyed(0x36, text.as_bytes())))
    )
}

/// One Dovecot at the addresses of eight backends, with passwords, master users and tokens.
fn start_dovecot(site: &Site) -> Dovecot {
    let directory = site.path().display();
    fs::create_dir_all(site.path().join("keys/default/HS256")).expect("a directory");
    fs::write(
        site.path().join("keys/default/HS256/default"),
        base64(TOKEN_KEY),
    )
    .expect("a key");
    let oauth2 = format!(
        "introspection_mode = local\nlocal_validation_key_dict = fs:posix:prefix={directory}/keys/\n"
    );
    fs::write(site.path().join("oauth2"), oauth2).expect("settings");
    fs::create_dir(site.path().join("mail")).expect("a directory");
    std::os::unix::fs::chown(site.path().join("mail"), Some(65534), None).expect("root may");
    let addresses: Vec<String> = (11..=18).map(|it| site.address(it).to_string()).collect();
    Dovecot::start(site, "backend", Version::V23, |dovecot| {
        format!(
            "base_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\nlisten = {listen}\nprotocols = imap\nssl = no
disable_plaintext_auth = no\nauth_mechanisms = plain xoauth2 oauthbearer\nauth_master_user_separator = *
first_valid_uid = 1\nmail_location = maildir:{directory}/mail/%u\nmail_max_userip_connections = 100
service imap-login {{\n inet_listener imap {{\n  port = 10143\n }}\n inet_listener imaps {{\n  port = 0\n }}\n}}
passdb {{\n driver = static\n master = yes\n args = password={password}\n}}
passdb {{\n driver = oauth2\n mechanisms = xoauth2 oauthbearer\n args = {directory}/oauth2\n}}
passdb {{\n driver = static\n mechanisms = plain\n args = password={password}\n}}
userdb {{\n driver = static\n args = uid=nobody gid=nogroup home={directory}/mail/%u allow_all_users=yes\n}}\n",
            base = dovecot.base().display(),
            log = dovecot.log().display(),
            listen = addresses.join(" "),
            password = site.password,
        )
    })
}

#[test]
fn dovecot_opens_each_mailbox_at_one_address() {
    let site = Site::new();
    let dovecot = start_dovecot(&site);
    let proxy = (site.address(31), 1143);
    let settings = format!(
        "director_mail_servers = \"{}-{}\"\nimap_backend_port = 10143\nauth_master_user_separator = \"*\"\n\
         [[listener]]\ntype = \"imap\"\naddress = \"{}:1143\"\n",
        site.address(11),
        site.address(18),
        proxy.0
    );
    let _homing = lone::start(&site, &settings);
    wait_until("tokens are offered", PATIENCE, || {
        PlainClient::connect(proxy).greeting.contains("XOAUTH2")
    });
    let mut sessions = Vec::new();
    for user in ["ann", "ben"] {
        let (password, bearer) = (
            &site.password,
            format!("\x01auth=Bearer {}\x01\x01", token(user)),
        );
        for (mechanism, message, is_accepted) in [
            ("PLAIN", format!("\0{user}\0{password}"), true),
            (
                "PLAIN",
                format!("\0 {} \0{password}", user.to_uppercase()),
                true,
            ),
            ("PLAIN", format!("\0{user}*admin\0{password}"), true),
            ("PLAIN", format!("{user} \0admin\0{password}"), true),
            ("XOAUTH2", format!("user={user}{bearer}"), true),
            ("OAUTHBEARER", format!("n,a={user},{bearer}"), true),
            (
                "XOAUTH2",
                format!("user=other\x01user={user}{bearer}"),
                false,
            ),
            ("OAUTHBEARER", format!("n,a={user},n,{bearer}"), false),
        ] {
            let session = log_in(proxy, mechanism, &message);
            assert_eq!(session.is_some(), is_accepted, "{message:?}");
            sessions.extend(session);
        }
    }
    let logins = || dovecot.log_text().matches("Login: user=<").count();
    wait_until("Dovecot has logged them", PATIENCE, || {
        logins() == sessions.len()
    });
    let log = dovecot.log_text();
    let mut addresses: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for login in log.split("Login: user=<").skip(1) {
        let (user, rest) = login.split_once('>').expect("a name");
        let address = rest.split(", ").find(|it| it.starts_with("lip="));
        addresses.entry(user).or_default().extend(address);
    }
    let counts: Vec<_> = addresses
        .iter()
        .map(|(user, at)| (*user, at.len()))
        .collect();
    assert_eq!(counts, [("ann", 1), ("ben", 1)], "{addresses:?}");
}
