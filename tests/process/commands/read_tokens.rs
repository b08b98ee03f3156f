//! A `read` token that polls as fast as it may makes no command of an operator fail.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::thread;
use std::time::Duration;

use homing_kit::http_client::{At, Request};
use homing_kit::standalone::homing::serving_user;
use homing_kit::tier::Tier;

const TOKEN: &str = "0123456789abcdef0123456789abcdef0123456789abcdef";
/// More than the ring follows of one proxy in 5 s.
const QUERIES: usize = 300;

#[test]
fn commands_work_at_all_proxies_while_a_read_token_polls_one() {
    let tier = Tier::builder()
        .proxies(2)
        .imap_backends(1)
        .set_file(
            "http_tokens",
            "tokens",
            &format!("monitoring read {TOKEN}\n"),
        )
        .configure(|settings, _| {
            let tokens = settings.path("tokens");
            fs::set_permissions(&tokens, Permissions::from_mode(0o600)).unwrap();
            chown(&tokens, Some(serving_user()), None).unwrap();
            settings
        })
        .start();
    let http = At::Unix(tier.proxies[0].site.path("http"));
    let status_within_rate = |path: &str| {
        let mut statuses = (0..1000).map(|tries| {
            thread::sleep(Duration::from_millis(tries.min(10)));
            Request::new("GET", path).token(TOKEN).send(&http).status
        });
        statuses
            .find(|status| *status != 429)
            .expect("the rate allows a request")
    };
    let statuses = Vec::from_iter((0..QUERIES).map(|_| status_within_rate("/api/v1/tier/events")));
    assert_eq!(statuses[0], 200);
    assert!(
        statuses.iter().all(|it| [200, 503].contains(it)),
        "{statuses:?}"
    );

    assert_eq!(status_within_rate("/api/v1/tier/events?local=true"), 200);
    for proxy in [0, 1] {
        tier.answer(proxy, &["user", "sessions"]);
    }
}
