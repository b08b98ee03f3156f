//! why.

use serde_json::json;

use crate::interop::cli::stand::{Stand, names};
use homing_kit::e2e::{DirectorKind, for_both};

for_both!(
    a_users_place_is_explained,
    super::a_users_place_is_explained
);

fn a_users_place_is_explained(kind: DirectorKind) {
    let stand = Stand::new(kind);
    stand.log_in();
    let [first, second] = [11, 12].map(|number| stand.backend(number));
    let config = stand.settings("");
    let name = &names()[0];
    let said = stand.json(&["why", name, "-c", &config]);
    assert_eq!(said.as_array().map(Vec::len), Some(1), "{said}");
    let why = &said[0];
    assert_eq!(why["current"], why["hashed"]);
    assert_eq!(why["current_state"], "up");
    assert_eq!(why["current_vhosts"], 100);
    assert_eq!(why["tag"], "");
    let extra = why["extra"].as_array().expect("a list");
    match stand.kind() {
        DirectorKind::Dovecot23 => assert!(extra.is_empty(), "{why}"),
        DirectorKind::Homing => assert!(extra.contains(&json!(["state", "normal"])), "{why}"),
    }
    let [expires, seen] = ["expires", "last_refresh"].map(|key| why[key].as_u64().expect("a time"));
    assert_eq!(expires - seen, 900);
    let (hash, _) = stand.doveadm(&["map", "-u", name]);
    assert_eq!(why["hash"].to_string(), hash.trim());

    // It did not even notice that it was asked for more.
    let log = stand.log_text();
    assert!(!log.to_lowercase().contains("error"), "{log}");

    let text = |words: &[&str]| stand.homing(&[&["why"], words].concat()).ok();
    assert!(text(&[name]).contains("where the hash ring says; stays"));
    let own = why["current"].as_str().expect("a backend");
    stand.homing(&["down", own]).ok();
    assert!(text(&[name]).contains("its backend is down"));
    stand.homing(&["up", own]).ok();
    let other = if own == first { &second } else { &first };
    stand.homing(&["move", name, other]).ok();
    assert!(text(&[name]).contains("elsewhere than the hash ring says"));
    let nobody = text(&["nobody"]);
    assert_eq!(
        nobody.matches("unknown: the next login goes where").count(),
        2,
        "{nobody}"
    );
    assert_eq!(
        stand.json(&["why", "nobody", "-t", "t1"])[0]["hashed"],
        json!(stand.backend(13))
    );
    assert!(text(&["nobody", "-t", "zz"]).contains("no backend of the tag is usable"));
    // Another hash than the proxy's is another user.
    let other = stand.json(&["why", &name.to_uppercase(), "--username-hash", "%u"]);
    assert_eq!(other[0]["current"], json!(null));
}
