//! Whether everybody can log in.

use crate::http::logins::Logins;
use crate::verdict::{Answer, Verdict};
use Kind::Gauge;
use homing_wire::metrics::{BACKENDS_MAX, Exposition, Kind};

/// Writes the answer in three grades, and this proxy's own figures. Without a `verdict` the answer is its own too.
pub fn write_metrics(logins: &Logins, verdict: Option<&Verdict>, out: &mut Exposition) {
    let of_tier = verdict.map(|verdict| match verdict.answer {
        Answer::AtRisk => Answer::Yes,
        answer => answer,
    });
    let given = of_tier.map_or(logins.everybody, Answer::word);
    let help = "Whether everybody can log in: 1 for the answer, 0 for the others.";
    out.family("homing_everybody_can_log_in", Gauge, help);
    for answer in [Answer::Yes, Answer::Partly, Answer::No] {
        out.sample(&[("answer", answer.word())], answer.word() == given);
    }
    // Alerts are silent while this is 1, so a drained proxy must not hide a fault elsewhere.
    let only_maintenance =
        logins.only_maintenance && of_tier.is_none_or(|answer| answer == Answer::Yes);
    let help = "1 if proxies are drained, and nothing else keeps users from logging in.";
    out.gauge("homing_only_maintenance", help, only_maintenance);
    let help = "Backends of a tag that accept new users and fail no health check.";
    out.family("homing_tag_backends_passing", Gauge, help);
    // There are no more tags than backends.
    for tag in logins.tags.iter().take(BACKENDS_MAX) {
        out.sample(&[("tag", &tag.tag)], tag.passing);
    }
    let help = "Proxies in the list that are unreachable.";
    let missing = logins.proxies_missing.len();
    out.gauge("homing_ring_directors_missing", help, missing);
    let help = "Proxies that respond, and reject this one or cannot be authenticated.";
    let refusing = logins.proxies_refusing.len();
    out.gauge("homing_ring_directors_refusing", help, refusing);
    let help = "1: this proxy was removed, or an authenticated majority rejects it, so it serves no clients.";
    out.gauge("homing_ring_excluded", help, logins.excluded);
    let help = "1: this proxy and another have removed each other, so users may have been on two backends.";
    out.gauge(
        "homing_ring_mutual_removal",
        help,
        logins.mutual_removal.is_some(),
    );
    let help =
        "Votes that the quorum for a failover lacks. Above 0 a failed backend stays in service.";
    out.gauge("homing_health_votes_missing", help, logins.votes_missing);
    let help = "Users whose logins and deliveries fail temporarily until `homing user resume`.";
    out.gauge("homing_suspended_users", help, logins.suspended_users);
    let help = "Age of the oldest suspension; 0 without one.";
    out.gauge(
        "homing_oldest_suspension_age_seconds",
        help,
        logins.oldest_suspension_seconds,
    );
    let help =
        "1: some proxy has another user_map, and users whose home has changed fail temporarily.";
    out.gauge("homing_user_maps_differ", help, logins.user_maps_differ);
    let help =
        "1: a user_map or a standby is configured, but some proxy has no state_path or is too old.";
    out.gauge("homing_homes_unsupported", help, logins.homes_unsupported);
    let help = "1: the files of state_path cannot be written, as on a full or read-only disk.";
    out.gauge("homing_state_unwritable", help, logins.state_unwritable);
    let help = "Logins that have waited for their user's place for more than 5 s, and still wait.";
    out.gauge("homing_mail_logins_stalled", help, logins.stalled_logins);
    let fencing = logins.fencing.as_ref();
    let help = "With director_fencing: how long the lease still lasts; 0: this proxy is fenced.";
    let lease = fencing.map(|it| it.lease_seconds);
    out.gauge("homing_fencing_lease_seconds", help, lease);
    let help = "With director_fencing: users whose moves wait until all proxies have confirmed or are fenced.";
    let held = fencing.map(|it| it.moves_held);
    out.gauge("homing_fencing_moves_held", help, held);
    let help = "With director_fencing: 1 while this proxy serves without the other of two, and moves nobody.";
    let is_half = fencing.map(|fencing| fencing.half_of.is_some());
    out.gauge("homing_fencing_half", help, is_half);
    let help = "With director_fencing: 1 for each Homing that serves without a lease, and so makes the promise void.";
    out.family("homing_fencing_director_unfenced", Gauge, help);
    for proxy in fencing.iter().flat_map(|fencing| &fencing.proxies_unfenced) {
        out.sample(&[("director", &proxy.to_string())], true);
    }
}
