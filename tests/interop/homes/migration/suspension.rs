//! How long a migration keeps its user suspended, beside dsync's own second pass (`make bench-migration`).

use homing_kit::base64::base64;
use serde_json::Value;

use super::rig::{Mailboxes, OLD, seed_folder};
use crate::interop::rig::plain_client::PlainClient;

/// Has `target` mirror `source`, as Homing does. Returns the milliseconds from the dial to the status.
fn second_pass(tier: &Mailboxes, user: &str, source: u8, target: u8) -> u64 {
    let begin = homing_kit::clock::now();
    let address = (tier.site.address(target), 24245);
    let mut doveadm = PlainClient::connect_with(address, "VERSION\tdoveadm-server\t1\t0\n");
    let password = base64(format!("\0doveadm\0{}", tier.site.password).as_bytes());
    doveadm.ask(&format!("PLAIN\t{password}\n"), "+");
    let command = format!(
        "\t{user}\tbackup\t-l\t1\t-R\t--\ttcp:{}:24245\n",
        tier.site.address(source)
    );
    doveadm.ask(&command, "\n");
    assert_eq!(doveadm.ask("", ""), "+\n");
    begin.elapsed().as_millis() as u64
}

/// Migrates a user whose mailbox has this many messages. Returns the milliseconds of the suspension.
fn migrate(tier: &Mailboxes, user: &str, tag: &str, messages: u32) -> u64 {
    let said = tier.expect(
        &format!("user migrate {user} --to {tag} --json"),
        0,
        "migrated",
    );
    // A long run prints its progress first, on standard error.
    let start = said.find('[').expect("a list");
    let rows: Value = serde_json::from_str(&said[start..]).expect("JSON");
    assert_eq!(rows[0]["messages"], messages);
    rows[0]["suspended_ms"].as_u64().expect("a time")
}

fn median_and_range(mut values: Vec<u64>) -> String {
    values.sort_unstable();
    format!(
        "{} ms ({} to {})",
        values[values.len() / 2],
        values[0],
        values[values.len() - 1]
    )
}

/// Each round goes the other way. Without `HOMING_ROUNDS` only the figures of the report are checked.
#[test]
fn the_report_has_the_length_of_each_suspension() {
    let rounds = std::env::var("HOMING_ROUNDS")
        .ok()
        .map(|text| text.parse().expect("a number"));
    let sizes = if rounds.is_some() {
        &[100, 10_000, 60_000][..]
    } else {
        &[100]
    };
    let users = Vec::from_iter(sizes.iter().map(|size| format!("size{size}@example.org")));
    let tier = Mailboxes::start(&users);
    tier.require_records();
    println!("| messages | suspension | dsync's second pass | Homing adds |\n|---|---|---|---|");
    for (user, size) in users.iter().zip(sizes) {
        // The three other folders have two each.
        let uids = Vec::from_iter(1..=size - 6);
        seed_folder(
            &tier.path(&format!("mail-{OLD}/{user}/.Archive")),
            99,
            &uids,
        );
        migrate(&tier, user, "new", *size);
        let new = super::new_backend(&tier, user);
        let (mut suspensions, mut passes) = (Vec::new(), Vec::new());
        let ways = [("old", new, OLD), ("new", OLD, new)];
        for (tag, source, target) in ways.into_iter().cycle().take(rounds.unwrap_or(1)) {
            passes.push(second_pass(&tier, user, source, target));
            suspensions.push(migrate(&tier, user, tag, *size));
        }
        let added = suspensions
            .iter()
            .zip(&passes)
            .map(|(all, pass)| all.saturating_sub(*pass));
        let columns = [suspensions.clone(), passes.clone(), added.collect()].map(median_and_range);
        println!("| {size} | {} |", columns.join(" | "));
    }
}
