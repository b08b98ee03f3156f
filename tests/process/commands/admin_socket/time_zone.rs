//! Times are shown in the zone that TZ names, as `date` has it.

use std::process::Command;

use super::{PROGRAM, Stand};

/// A file of the time zone database: an hour before UTC, in summer two.
fn zone_file() -> Vec<u8> {
    let counts = [0u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let offset = 3600i32.to_be_bytes();
    let block = [b"TZif2", &[0; 15][..], &counts, &offset, &[0, 0], b"CET\0"].concat();
    [&block[..], &block, b"\nCET-1CEST,M3.5.0,M10.5.0/3\n"].concat()
}

#[test]
fn a_zone_by_name_is_obeyed() {
    let stand = Stand::new();
    stand.ok(&["down", "10.2.0.1"]);
    let zones = stand.0.site.path("zones");
    std::fs::create_dir_all(zones.join("Europe")).unwrap();
    std::fs::write(zones.join("Europe/Berlin"), zone_file()).unwrap();
    let shown = |zone: &str| {
        let socket = stand.0.site.path("admin-socket");
        let mut command = Command::new(PROGRAM);
        command.arg("status").arg("-a").arg(socket);
        let output = command.env("TZ", zone).env("TZDIR", &zones).output();
        String::from_utf8(output.expect("homing").stdout).expect("text")
    };
    let (utc, named) = (shown("UTC0"), shown("Europe/Berlin"));
    assert_eq!(named, shown("CET-1CEST,M3.5.0,M10.5.0/3"));
    assert_ne!(named, utc);
    stand.0.stop();
}
