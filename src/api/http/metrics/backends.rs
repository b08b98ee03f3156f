//! The state, weight and users of each backend.

use std::collections::BTreeMap;

use crate::in_service::takes_users;
use homing_wire::admin::{DrainRow, Host, PairRole};
use homing_wire::metrics::{BACKENDS_MAX, Exposition, Kind};

/// Writes the number of backends, and the gauges of the first [`BACKENDS_MAX`].
pub fn write_metrics(backends: &[Host], drains: &[DrainRow], out: &mut Exposition) {
    out.gauge("homing_backends", "Backends in the list.", backends.len());
    let mut each = |name, help, value: &dyn Fn(&Host) -> u64| {
        out.family(name, Kind::Gauge, help);
        for row in backends.iter().take(BACKENDS_MAX) {
            let backend = row.id.to_string();
            let tag = String::from_utf8_lossy(&row.tag);
            out.sample(&[("backend", &backend), ("tag", &tag)], value(row));
        }
    };
    let help =
        "1: the backend is up, 0: down. With a weight of 0 it gets no new users although it is up.";
    each("homing_backend_up", help, &|it| u64::from(!it.down));
    let help = "1: the backend gets new users: it is up, has a weight, and is not on the idle side of a tag with a standby.";
    each("homing_backend_in_service", help, &|it| {
        takes_users(it).into()
    });
    let help = "The backend's weight.";
    each("homing_backend_vhosts", help, &|it| it.weight.into());
    let help = "Users on the backend.";
    each("homing_backend_users", help, &|it| it.users);
    let help = "1: the backend is being drained.";
    let is_drained = |row: &Host| drains.iter().any(|drain| drain.backend == row.id).into();
    each("homing_backend_draining", help, &is_drained);
    let help = "1: the backend is the standby of its tag, active or not.";
    let is_standby = |row: &Host| row.role.is_some_and(PairRole::is_standby).into();
    each("homing_backend_standby", help, &is_standby);
    let help = "1: the tag has failed over to its standby, 0: its primaries serve. Only for tags with a standby.";
    out.family("homing_tag_failed_over", Kind::Gauge, help);
    let pairs = backends.iter().filter_map(|it| Some((&it.tag, it.role?)));
    for (tag, role) in BTreeMap::from_iter(pairs).into_iter().take(BACKENDS_MAX) {
        out.sample(
            &[("tag", &String::from_utf8_lossy(tag))],
            role.has_failed_over(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_wire::metrics::Format;

    #[test]
    fn however_many_backends_there_are_the_text_is_bounded() {
        let host = |number: usize| {
            let row = format!("10.0.{}.{}\t100\t7\ta\"b\tD\t0", number / 256, number % 256);
            Host::read(row.as_bytes()).expect("a row")
        };
        let backends: Vec<_> = (0..BACKENDS_MAX + 5).map(host).collect();
        let drain = DrainRow::read(b"10.0.0.1\t20\tdraining\t1\t100\t5").expect("a row");
        let mut out = Exposition::new(Format::OpenMetrics);
        write_metrics(&backends, &[drain], &mut out);
        let text = out.finish();
        let of = |name: &str| text.lines().filter(|it| it.starts_with(name)).count();
        assert_eq!(of("homing_backend_users{"), BACKENDS_MAX);
        assert!(text.contains("homing_backends 1005.0\n"));
        assert!(text.contains("homing_backend_up{backend=\"10.0.0.1\",tag=\"a\\\"b\"} 0.0\n"));
        assert!(
            text.contains("homing_backend_draining{backend=\"10.0.0.1\",tag=\"a\\\"b\"} 1.0\n")
        );
        assert!(
            text.contains("homing_backend_draining{backend=\"10.0.0.2\",tag=\"a\\\"b\"} 0.0\n")
        );
    }
}
