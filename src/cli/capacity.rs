//! `homing check --clients`: whether this host's limits allow that many clients, and the lines that raise them.

use std::process::Command;

use homing_proxy::capacity::{Change, Forecast, KernelLimits, Limit, Need};
use homing_proxy::session_limit::ProcessLimits;
use homing_settings::Config;

const UNIT: &str = "homing.service";

/// Prints the comparison, and returns how many limits are too low.
pub(super) fn compare(clients: u64, settings: &Config) -> usize {
    let own = ProcessLimits::own();
    let (process, whose) = match unit_properties().and_then(|text| limits_of_unit(&text, own)) {
        Some(of_unit) => (of_unit, UNIT),
        None => (own, "this shell"),
    };
    let forecast = Forecast {
        clients,
        settings,
        process,
        kernel: KernelLimits::read(),
    };
    let needs = forecast.needs();
    println!("\nFor {clients} clients at this proxy, with the limits of {whose}:");
    print!("{}{}", table(&needs), instructions(&needs));
    needs.iter().filter(|need| need.is_short()).count()
}

/// The service does not have the limits of the shell in which an operator checks it.
fn unit_properties() -> Option<String> {
    let output = Command::new("systemctl")
        .args(["show", "--property=LoadState,LimitNOFILE,MemoryMax", UNIT])
        .output();
    String::from_utf8(output.ok()?.stdout).ok()
}

/// `None`: systemd has no such unit.
fn limits_of_unit(properties: &str, own: ProcessLimits) -> Option<ProcessLimits> {
    let value = |name: &str| {
        let mut lines = properties.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
    };
    // What is no number is `infinity`.
    let limit = |name| value(name).map(|text| text.parse().unwrap_or(u64::MAX));
    value("LoadState").filter(|state| *state == "loaded")?;
    Some(ProcessLimits {
        descriptors: limit("LimitNOFILE")?,
        memory_cap: limit("MemoryMax")?,
        ..own
    })
}

fn table(needs: &[Need]) -> String {
    let line = |[limit, needed, available, verdict]: [&str; 4]| {
        let line = format!("{limit:<12}  {needed:>14}  {available:>14}  {verdict}");
        format!("{}\n", line.trim_end())
    };
    let row = |need: &Need| {
        let amount = |amount: u64| match need.limit {
            Limit::Memory => format!("{} MiB", amount >> 20),
            Limit::TcpMemory => format!("{amount} pages"),
            Limit::Descriptors | Limit::SourcePorts | Limit::Conntrack => amount.to_string(),
        };
        let verdict = match need.available {
            None if need.limit == Limit::Conntrack => "not loaded",
            None => "not visible here: check it on the host",
            Some(_) if need.is_short() => "too low",
            Some(_) => "ok",
        };
        let available = need.available.map_or_else(|| "-".to_owned(), amount);
        line([need.limit.name(), &amount(need.needed), &available, verdict])
    };
    line(["limit", "needed", "available", ""]) + &String::from_iter(needs.iter().map(row))
}

fn instructions(needs: &[Need]) -> String {
    let [mut sysctl, mut unit, mut other] = [const { String::new() }; 3];
    for change in needs.iter().flat_map(|need| &need.changes) {
        let (section, line) = match change {
            Change::Sysctl(line) => (&mut sysctl, line),
            Change::Unit(line) => (&mut unit, line),
            Change::Other(line) => (&mut other, line),
        };
        section.extend([line, "\n"]);
    }
    let sections = [
        (
            "Add to /etc/sysctl.d/60-homing.conf, and run sysctl --system:\n",
            sysctl,
        ),
        (
            "Add with systemctl edit homing, and restart Homing:\n[Service]\n",
            unit,
        ),
        ("", other),
    ];
    let filled = sections.iter().filter(|(_, lines)| !lines.is_empty());
    let sections = Vec::from_iter(filled.map(|(title, lines)| format!("\n{title}{lines}")));
    sections.concat()
}

#[test]
fn the_limits_of_a_loaded_unit_replace_those_of_the_shell() {
    let own = ProcessLimits {
        descriptors: 1024,
        machine_memory: 8 << 30,
        memory_cap: 1 << 30,
        cpus: 2,
    };
    let shown = "MemoryMax=infinity\nLimitNOFILE=1048576\nLoadState=loaded\n";
    let expected = ProcessLimits {
        descriptors: 1 << 20,
        memory_cap: u64::MAX,
        ..own
    };
    assert_eq!(limits_of_unit(shown, own), Some(expected));
    assert_eq!(
        limits_of_unit(&shown.replace("loaded", "not-found"), own),
        None
    );
    assert_eq!(limits_of_unit("", own), None);
}
