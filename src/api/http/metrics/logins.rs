//! Whether everybody can log in.

use super::BACKENDS_MAX;
use crate::http::exposition::{Exposition, Kind};
use crate::http::logins::Logins;
use Kind::Gauge;
use homing_core::availability::CanLogIn;

pub(super) fn logins(logins: &Logins, out: &mut Exposition) {
    let help = "Whether everybody can log in, as this director sees it: 1 for the answer, 0 for the others.";
    out.family("homing_everybody_can_log_in", Gauge, help);
    for answer in CanLogIn::ALL {
        let is_it = answer.word() == logins.everybody;
        out.sample(&[("answer", answer.word())], f64::from(u8::from(is_it)));
    }
    let help = "Backends of a tag that take new users and fail no health check.";
    out.family("homing_tag_backends_passing", Gauge, help);
    // There are no more tags than backends.
    for tag in logins.tags.iter().take(BACKENDS_MAX) {
        out.sample(&[("tag", &tag.tag)], f64::from(tag.passing));
    }
    let help = "Directors of the list of which nothing is heard.";
    let missing = logins.directors_missing.len();
    out.single("homing_ring_directors_missing", Gauge, help, missing as f64);
    let fencing = logins.fencing.as_ref();
    let help = "With director_fencing: how long the lease still lasts; 0: this director is fenced.";
    out.family("homing_fencing_lease_seconds", Gauge, help);
    if let Some(fencing) = fencing {
        out.sample(&[], fencing.lease_seconds as f64);
    }
    let help = "With director_fencing: users whose moves wait until all directors have confirmed or are fenced.";
    out.family("homing_fencing_moves_held", Gauge, help);
    if let Some(fencing) = fencing {
        out.sample(&[], fencing.moves_held as f64);
    }
}
