//! The limits of the host are named before they are met.

use std::process::Command;

use crate::process::limits::silent_clients::{start_small, start_with_descriptors};
use crate::process::rig::stage::{Ground, http, lone, order};
use homing::proxy::session_limit::ProcessLimits;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::many_descriptors;

fn ground() -> Ground {
    Ground::new(2, |number, address| Backend::start(address, OFFER, number))
}

#[test]
fn the_status_and_a_metric_show_a_limit_that_is_nearly_reached() {
    let ground = ground();
    let proxy = start_small(ground.site, 2);
    let log_in = |number| Client::log_in(ground.imap, &format!("user{number}"));
    let status = || order(&proxy.site, &["status"]).1;
    let _clients = Vec::from_iter((0..19).map(log_in));
    assert!(!status().contains("LimitNOFILE"), "{}", status());
    let _last = log_in(19);
    let warning = "has 20 of 24 clients that its descriptors allow (83 %): raise LimitNOFILE=";
    assert!(status().contains(warning), "{}", status());
    let metrics = http(&proxy.site, "/metrics");
    for sample in ["descriptors\"} 0.8", "source_ports\"} 0.0"] {
        let line = format!("homing_mail_limit_usage_ratio{{limit=\"{sample}");
        assert!(metrics.contains(&line), "{metrics}");
    }
}

#[test]
fn a_full_proxy_with_many_cores_rejects_clients_and_answers_commands() {
    many_descriptors();
    let ground = ground();
    let site = lone(ground.site).set("cores", "64");
    let proxy = start_with_descriptors(site, 1660);
    let mut sessions = Vec::new();
    let refusal = (0..600).find_map(|number| {
        let (mut client, greeting) = Client::connect(ground.imap);
        if !greeting.starts_with("* OK") {
            return Some(greeting);
        }
        let answer = client.ask(&format!("a LOGIN user{number} secret"));
        assert!(answer.starts_with("a OK"), "{number}: {answer}");
        sessions.push(client);
        None
    });
    assert!(refusal.is_some_and(|it| it.starts_with("* BYE")) && !sessions.is_empty());
    let (_, status) = order(&proxy.site, &["status"]);
    assert!(status.contains("raise LimitNOFILE="), "{status}");
}

#[test]
fn cores_that_leave_no_room_for_clients_fail_the_check_and_the_start() {
    let site = lone(ground().site).set("cores", "64");
    site.write();
    for (limit, remedy) in [
        (
            "--data=134217728",
            "64 serving cores need 202 MiB of memory, and the cap is 128 MiB: set cores = 9, or raise MemoryMax=",
        ),
        (
            "--nofile=1400",
            "but the limit is 1400: set cores = 15, or raise LimitNOFILE=",
        ),
    ] {
        for words in [&["check", "--can-start"][..], &["run"]] {
            let mut command = Command::new("prlimit");
            command.args([limit, PROGRAM]).args(words);
            command.arg("-c").arg(site.path("homing.toml"));
            let (status, out, error) = run(command);
            assert!(status != 0 && error.contains(remedy), "{out}{error}");
        }
    }
}

#[test]
fn the_default_number_of_cores_fits_memory_and_descriptors() {
    let site = lone(ground().site).set("cores", "0");
    site.write();
    let settings = homing::settings::load(&site.config()).unwrap().settings;
    for (memory_cap, descriptors, cores) in [
        (16 << 20, u64::MAX, 2),
        (128 << 20, u64::MAX, 9),
        (1 << 30, u64::MAX, 48),
        (u64::MAX, 1024, 5),
        (u64::MAX, 4096, 48),
    ] {
        let limits = ProcessLimits {
            descriptors,
            machine_memory: 256 << 30,
            memory_cap,
            cpus: 48,
        };
        assert_eq!(limits.cores(&settings), cores);
        assert_eq!(limits.check_cores(&settings), Ok(()));
    }
}

#[cfg(feature = "interop")]
mod interop {
    use super::*;

    #[test]
    fn check_prints_the_line_that_makes_a_limit_suffice() {
        let site = lone(ground().site);
        site.write();
        let check = |sysctl: &str| {
            let script =
                r#"ip link set lo up && sysctl -qw "$0" && exec "$1" check --clients 2000 "$2""#;
            let mut command = Command::new("unshare");
            command.args(["--net", "sh", "-c", script, sysctl, PROGRAM]);
            command.arg(site.path("homing.toml"));
            run(command)
        };
        let (status, out, error) = check("net.ipv4.ip_local_port_range = 40000 40999");
        assert_eq!(status, 78, "{out}{error}");
        assert_eq!(error, "homing: 1 limit too low for 2000 clients\n");
        let row = out.lines().find(|line| line.starts_with("source_ports"));
        let row = Vec::from_iter(row.expect(&out).split_whitespace());
        assert_eq!(row, ["source_ports", "2000", "1000", "too", "low"]);
        let (status, out, error) = check(out.lines().last().unwrap());
        assert_eq!(status, 0, "{out}{error}");
    }
}
