//! In a ring of both releases each proxy gives the same verdict, to the command line of either.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::e2e::dovecot::HOMING;
use crate::going_back::output_of;
use crate::released;
use crate::rig::{Site, wait_until};
use crate::rolling::{start, upgrade_to};

fn verdict(program: &str, site: &Site) -> Value {
    let mut command = Command::new(program);
    command.args(["status", "--check", "--json", "-a"]);
    let output = command.arg(site.path("admin")).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The first finding about a setting that is not in force, if all three proxies have it.
fn pending(verdict: &Value) -> Option<&Value> {
    verdict["findings"].as_array()?.iter().find(|finding| {
        finding["text"].as_str().unwrap().ends_with("io_driver")
            && finding["culprits"].as_array().unwrap().len() == 3
    })
}

#[test]
fn a_warning_of_all_proxies_is_one_finding_for_each_proxy_and_command_line() {
    let released = released();
    let mut tier = start(&released, 3);
    wait_until("the lease", || tier.try_login(0, "ann").1.contains("a OK"));
    upgrade_to(HOMING, &mut tier.proxies[0]);
    tier.wait_for_ring();
    for line in &tier.proxies {
        let settings = fs::read_to_string(line.site.config()).unwrap();
        fs::write(
            line.site.config(),
            format!("io_driver = \"epoll\"\n{settings}"),
        )
        .unwrap();
        output_of(&line.site, "reload");
    }
    let mut findings = Vec::new();
    let mut codes = Vec::new();
    for line in &tier.proxies[..2] {
        for program in [HOMING, &released] {
            let mut answer = Value::Null;
            wait_until("the verdict has the warning, and is yes", || {
                answer = verdict(program, &line.site);
                pending(&answer).is_some() && answer["summary"] == "Yes"
            });
            let mut finding = pending(&answer).unwrap().as_object().unwrap().clone();
            codes.push(finding.remove("code"));
            findings.push(finding);
        }
    }
    findings.dedup();
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_eq!(codes[0], Some("settings_pending".into()));
}
