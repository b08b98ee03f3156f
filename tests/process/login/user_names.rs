//! One mailbox has one backend, however its name is typed.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::Value;

use homing_kit::base64::base64;
use homing_kit::standalone::secret_files;
use homing_kit::tier::Tier;

use crate::process::rig::stage::{Stage, list, lone, open_to_all, order};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

#[test]
fn all_names_of_a_mailbox_lead_to_one_backend() {
    let stage = Stage::start(|site| {
        let aliases = site.path("aliases");
        // As some editors save it.
        let text = "\u{feff}sales: ann\n@old.example @example.org\n";
        let text: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&aliases, text).unwrap();
        open_to_all(&site);
        lone(site)
            .set("auth_default_domain", "\"example.org\"")
            .set("auth_master_user_separator", "\"*\"")
            .set("auth_username_translation", "\"%@\"")
            .set("username_alias_file", &format!("{aliases:?}"))
    });
    let home = stage.home("ann");
    for name in [
        "ann%example.org",
        "ANN",
        "Ann@Example.org",
        "ann+lists",
        "ann*admin",
        "sales",
        "ann@old.example",
    ] {
        assert_eq!(stage.home(name), home, "{name}");
    }
    let site = &stage.homing.site;
    let ask = |words: &[&str]| -> Value {
        let (status, said) = order(site, words);
        assert_eq!(status, 0, "{said}");
        serde_json::from_str(&said).unwrap_or_else(|error| panic!("{error}: {said}"))
    };
    let address = |home: usize| {
        let last = u8::try_from(home + 11).expect("few of them");
        stage.network.address(last).to_string()
    };
    let over_http = stage.http("/api/v1/users/sales/why");
    let over_http: Value = serde_json::from_str(&over_http).expect("a document");
    assert_eq!(over_http["items"][0]["current"], address(home).as_str());
    assert_eq!(
        ask(&["status", "Ann", "--json"])[0]["current"],
        address(home).as_str()
    );
    let hash = |name: &str| ask(&["map", "-u", name]);
    assert_eq!(hash("sales"), hash("ann@example.org"));
    let new = (home + 1) % stage.backends.len();
    let moved = ask(&["move", "ann", &address(new), "--json"]);
    assert_eq!(moved["from"], address(home).as_str(), "{moved}");
    let why = ask(&["why", "ann+lists", "--json"]);
    assert_eq!(why[0]["current"], address(new).as_str(), "{why}");
    let home = new;
    assert_eq!(stage.home("ann"), home, "moved");
    let text = "sales: ann\nhelp: ann\ncontact: ann\nwrong\n";
    let aliases = stage.homing.site.path("aliases");
    fs::write(&aliases, text).unwrap();
    stage.homing.signal(Signal::SIGHUP);
    stage
        .homing
        .wait_said("aliases: line 4: expected an alias and one mailbox; nothing was changed");
    fs::write(&aliases, text.replace("wrong", "orders: ann")).unwrap();
    stage.homing.signal(Signal::SIGHUP);
    // Who connects right after the reload may still be served by the old ones.
    wait_until("the new aliases", || {
        let mut names = ["help", "contact", "orders"].into_iter();
        names.all(|name| stage.home(name) == home)
    });
}

#[test]
fn sessions_of_a_mailbox_that_a_reload_renames_end_elsewhere() {
    let stage = Stage::start(|site| {
        let aliases = site.path("aliases");
        fs::write(&aliases, "other: nobody\n").unwrap();
        open_to_all(&site);
        lone(site).set("username_alias_file", &format!("{aliases:?}"))
    });
    let home = stage.home("ann");
    let mut names = (0..100).map(|number| format!("alias{number}"));
    let alias = names.find(|name| stage.home(name) != home).expect("one");
    let log_in = |name: &str| {
        let (mut reader, _) = Client::connect(stage.imap);
        assert!(
            reader
                .ask(&format!("a LOGIN {name} secret"))
                .starts_with("a OK")
        );
        reader
    };
    let (mut renamed, mut other) = (log_in(&alias), log_in("ann"));
    // Who has connected before the reload and logs in later has the old rules.
    let (mut late, _) = Client::connect(stage.imap);
    fs::write(stage.homing.site.path("aliases"), format!("{alias}: ann\n")).unwrap();
    stage.homing.signal(Signal::SIGHUP);
    assert!(renamed.is_cut_off());
    late.say(&format!("a LOGIN {alias} secret"));
    assert!(late.is_cut_off());
    wait_until("the alias", || stage.home(&alias) == home);
    assert!(other.ask("b NOOP").starts_with("b OK"));
}

#[test]
fn failed_logins_are_found_by_every_name_of_the_mailbox() {
    let stage = Stage::start(|site| lone(site).set("auth_default_domain", "\"example.org\""));
    let (mut reader, _) = Client::connect(stage.imap);
    assert!(reader.ask("a LOGIN Ann+lists wrong").starts_with("a NO"));
    for name in ["ann", "ann@example.org"] {
        let (status, said) = order(&stage.homing.site, &["why", name, "--json"]);
        assert_eq!(status, 0, "{said}");
        let why: Value = serde_json::from_str(&said).expect("JSON");
        assert_eq!(
            why[0]["failures"].as_array().map(Vec::len),
            Some(1),
            "{why}"
        );
    }
}

#[test]
fn a_very_long_name_leaves_room_for_the_list() {
    let stage = Stage::start(lone);
    let (mut reader, _) = Client::connect(stage.imap);
    let name = format!("ann+{}", "\u{fc}".repeat(3000));
    let login = format!("a LOGIN {{{}+}}\r\n{name} secret", name.len());
    assert!(reader.ask(&login).starts_with("a OK"));
    let sessions = list(&stage.homing, &["user", "sessions", "--local"]);
    let shown = sessions[0]["user"].as_str().expect("a name");
    assert!(
        shown.starts_with("ann+\u{fc}") && shown.ends_with('…'),
        "{shown}"
    );
    assert!(
        sessions[0]["bytes_to_backend"]
            .as_u64()
            .is_some_and(|bytes| bytes > 0),
        "{sessions:?}"
    );
}

/// Courier opens the mailbox of the user, whatever the authorization name is.
#[test]
fn master_logins_can_be_switched_off() {
    let plain = |message: &str| format!("a AUTHENTICATE PLAIN {}", base64(message));
    for (setting, answer, listed) in [
        ("true", "a OK", &["ann", "ben"][..]),
        ("false", "a NO [AUTHORIZATIONFAILED] ", &["ann"]),
    ] {
        let stage = Stage::start(|site| lone(site).set("mail_master_logins", setting));
        let [mut own, mut master] = [(); 2].map(|()| Client::connect(stage.imap).0);
        assert!(own.ask(&plain("ann\0ann \0secret")).starts_with("a OK"));
        let said = master.ask(&plain("ben\0ann\0secret"));
        assert!(said.starts_with(answer), "{said}");
        let sessions = list(&stage.homing, &["user", "sessions", "--local"]);
        let mut users: Vec<_> = sessions
            .iter()
            .filter_map(|it| it["user"].as_str())
            .collect();
        users.sort_unstable();
        assert_eq!(users, listed);
    }
}

#[test]
fn a_reload_rejects_an_emptied_alias_file_and_warns_of_a_cut_one() {
    let aliases = |count| String::from_iter((0..count).map(|number| format!("role{number} ann\n")));
    let tier = Tier::builder()
        .imap_backends(2)
        .set_file("username_alias_file", "aliases", &aliases(200))
        .start();
    let file = tier.proxies[0].site.path("aliases");
    let is_at_first = |name: &str| tier.try_login(0, name).1.ends_with(" at 0");
    let roles_follow_ann =
        || (0..40).all(|number| is_at_first(&format!("role{number}")) == is_at_first("ann"));

    fs::write(&file, "# exported\n").unwrap();
    tier.expect(&["reload"], 78, "has no alias, in place of 200");
    assert!(roles_follow_ann());

    fs::write(&file, aliases(99)).unwrap();
    tier.expect(&["reload"], 0, "has only 99 of 200 aliases left");

    let config = tier.proxies[0].site.config();
    let text = fs::read_to_string(&config).unwrap();
    fs::write(config, text.replace("username_alias_file", "#")).unwrap();
    tier.expect(&["reload"], 0, "username_alias_file");
    wait_until("the aliases are gone", || !roles_follow_ann());
}

#[test]
fn an_emptied_alias_file_blocks_no_renewed_secret_and_warns_at_a_start() {
    let aliases = String::from_iter((0..40).map(|number| format!("role{number} ann\n")));
    let mut tier = Tier::builder()
        .imap_backends(2)
        .set_file("username_alias_file", "aliases", &aliases)
        .set_path("doveadm_password_file", "password")
        .configure(|site, _| {
            point_to_new_file(&site.path("password"), "first");
            site
        })
        .start();
    let (homing, file) = (&tier.proxies[0], tier.proxies[0].site.path("aliases"));
    assert!(!homing.log().contains("has no alias"), "{}", homing.log());
    fs::write(file, "# exported\n").unwrap();
    point_to_new_file(&homing.site.path("password"), "second");
    homing.wait_said("the old aliases stay in force");
    homing.wait_said("reload: done");
    let is_at_first = |name: &str| tier.try_login(0, name).1.ends_with(" at 0");
    assert!((0..40).all(|number| is_at_first(&format!("role{number}")) == is_at_first("ann")));

    tier.proxies[0].stop_and_start();
    tier.proxies[0].wait_said("it has no alias: if its export has failed");
}

/// Switches a symbolic link to a new file, which has its own name as its text.
fn point_to_new_file(link: &Path, name: &str) {
    let (file, new_link) = (link.with_file_name(name), link.with_extension("new"));
    secret_files::write(&file, name);
    std::os::unix::fs::symlink(file, &new_link).unwrap();
    fs::rename(new_link, link).unwrap();
}

#[test]
fn master_logins_and_international_domains_need_no_setting() {
    let stage = Stage::start(|site| {
        let state = format!("{:?}", site.path("state"));
        open_to_all(&site);
        lone(site).set("state_path", &state)
    });
    for number in 0..8 {
        let [ascii, others @ ..] = [
            "xn--bcher-kva.example",
            "bücher.example",
            "xn--bcher-kva.example*master",
        ]
        .map(|rest| {
            let plain = base64(format!("\0u{number}@{rest}\0secret"));
            let (mut client, _) = Client::connect(stage.imap);
            client.ask(&format!("a AUTHENTICATE PLAIN {plain}"))
        });
        // The response ends with the backend's number.
        assert!(
            ascii.starts_with("a OK") && ascii.contains(" at "),
            "{ascii}"
        );
        assert_eq!(others, [ascii.clone(), ascii]);
    }
    let (status, said) = order(&stage.homing.site, &["user", "suspend", "ann@example.org"]);
    assert_eq!(status, 0, "{said}");
    let (mut client, _) = Client::connect(stage.imap);
    let response = client.ask("a LOGIN \"ann@example.org*master\" secret");
    assert!(response.starts_with("a NO"), "{response}");
}

#[test]
fn only_the_changed_names_fail_while_proxies_have_different_aliases() {
    let tier = Tier::builder()
        .imap_backends(8)
        .proxies(3)
        .set_file("username_alias_file", "aliases", "sales@x ann@x\n")
        .start();
    let backend = |proxy, name| {
        let (_, response) = tier.try_login(proxy, name);
        (response.starts_with("a OK")).then(|| response.rsplit(' ').next().unwrap().to_owned())
    };
    let reload = |proxy: usize| {
        let aliases = tier.proxies[proxy].site.path("aliases");
        fs::write(aliases, "sales@x ann@x\n@old @x\n").unwrap();
        tier.answer(proxy, &["reload"]);
    };
    let home = backend(0, "ann@x");
    assert!(home.is_some());

    for reloaded in 0..2 {
        reload(reloaded);
        for proxy in 0..3 {
            assert_eq!(backend(proxy, "ann@old"), None, "at proxy {proxy}");
            assert_eq!(backend(proxy, "sales@x"), home, "at proxy {proxy}");
        }
    }
    wait_until("the cause is logged", || {
        (tier.proxies[2].log()).contains("another proxy takes this name for another mailbox")
    });
    reload(2);
    wait_until("all proxies agree", || {
        (0..3).all(|proxy| backend(proxy, "ann@old") == home)
    });
}

#[test]
fn a_changed_name_waits_while_a_missing_proxy_may_serve_it() {
    let tier = Tier::builder()
        .imap_backends(8)
        .proxies(3)
        .set("lookup_timeout", "'3 s'")
        .set_file("username_alias_file", "aliases", "keep kept\n")
        .start();
    let mut old = tier.log_in(2, "sales");
    let _agreed = [0, 1].map(|proxy| tier.log_in(proxy, "keep"));
    tier.proxies[2].signal(Signal::SIGSTOP);
    for proxy in &tier.proxies[..2] {
        fs::write(proxy.site.path("aliases"), "keep kept\nsales ann\n").unwrap();
        proxy.reload();
    }
    wait_until("the name is served again", || {
        tier.try_login(0, "sales").1.starts_with("a OK")
    });

    tier.proxies[2].signal(Signal::SIGCONT);
    assert!(old.is_cut_off(), "its lease has lasted");
}

#[test]
fn a_domain_without_its_sign_is_named_when_a_user_of_it_logs_in() {
    let mut tier = Tier::builder()
        .imap_backends(2)
        .tags(&["old", "new"])
        .set_file("user_map", "users", "* old\njohn.doe new\na.example new\n")
        .set_file("username_alias_file", "aliases", "b.example a.example\n")
        .start();
    let _sessions = ["john.doe", "ann@a.example", "ben@b.example"].map(|it| tier.log_in(0, it));
    let proxy = &mut tier.proxies[0];
    proxy.wait_said("user_map: line 3: a.example is read as a user");
    proxy.wait_said("username_alias_file: line 1: b.example is read as a user");
    assert_eq!(proxy.log().matches("is read as a user").count(), 2);
}
