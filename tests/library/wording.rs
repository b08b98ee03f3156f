//! A reason has one wording under both of its keys.

use homing_api::http::logins::Logins;
use homing_core::Wall;
use homing_core::availability::{Facts, Ring};

#[test]
fn a_reason_has_the_terms_of_the_manual_and_quoted_text_stays() {
    let facts = Facts {
        ring: Ring {
            proxies: 2,
            missing: vec!["10.0.0.2:9090".to_owned()],
            ..Ring::default()
        },
        map_refusal: Some("unknown tag 'the directors'".to_owned()),
        ..Facts::default()
    };
    let logins = Logins::of(&facts, Wall(0));
    let [.., map, silent] = &logins.reasons[..] else {
        panic!("{logins:?}");
    };
    assert!(map.message.ends_with("'the directors'"), "{map:?}");
    let text = "this proxy is alone, 1 of 2 proxies heard: 10.0.0.2:9090 is silent";
    assert_eq!([&silent.text, &silent.message], [text; 2]);
    assert_eq!(
        [&silent.look, &silent.next_command],
        ["homing proxy list"; 2]
    );
}
