//! Reads the verdict from each view. A check returns what the view shows if that is not as expected.

use std::fmt::Display;

use serde_json::Value;

use crate::interop::http::browser::Browser;
use crate::interop::http::logins::at_terminal;
use crate::process::rig::stage::http;
use homing_api::verdict::{Answer, Cause, Verdict};
use homing_kit::e2e::Dovecot;
use homing_kit::situations::{Blamed, Situation};
use homing_kit::tier::Tier;

type Checked = Result<(), String>;

/// A row of the table of situations, with the names of a real tier.
pub struct Expected {
    answer: Answer,
    cause: Option<Cause>,
    /// The backends at fault.
    backends: Vec<String>,
    /// The proxies at fault.
    proxies: Vec<String>,
    failing_users: u64,
    /// The proxies that can be asked.
    running: Vec<usize>,
}

impl Expected {
    pub fn new(situation: &Situation, failing_users: usize, tier: &mut Tier<Dovecot>) -> Expected {
        let (backends, proxies) = match situation.culprit {
            Blamed::Nobody => (0..0, 0..0),
            Blamed::Backend(number) => (number..number + 1, 0..0),
            Blamed::AllBackends => (0..3, 0..0),
            Blamed::Proxy(number) => (0..0, number..number + 1),
            Blamed::AllProxies => (0..0, 0..3),
        };
        Expected {
            answer: situation.answer,
            cause: situation.cause,
            backends: backends.map(|number| tier.backend(number)).collect(),
            proxies: proxies.map(|number| tier.proxy(number)).collect(),
            failing_users: failing_users as u64,
            running: (0..3)
                .filter(|number| tier.proxies[*number].is_running())
                .collect(),
        }
    }

    fn matches(&self, json: &str) -> bool {
        let Ok(verdict) = serde_json::from_str::<Verdict>(json) else {
            return false;
        };
        if verdict.answer != self.answer || self.answer == Answer::Yes {
            return verdict.answer == self.answer;
        }
        let finding = &verdict.findings[0];
        let culprits = finding.culprits.iter().map(|culprit| &culprit.name);
        // A client that rejects a proxy's certificate never sends its name.
        let are_users_known =
            self.cause != Some(Cause::CertificateInvalid) || self.proxies.is_empty();
        Some(finding.cause) == self.cause
            && culprits.eq(self.backends.iter().chain(&self.proxies))
            && (!are_users_known || verdict.affected_users == self.failing_users)
    }

    /// Whether `text` begins with the answer, and no other.
    fn begins(&self, text: &str) -> bool {
        let phrase = text.split([':', '\r', '\n']).next();
        phrase == Some(self.answer.phrase())
    }

    /// Whether a line of `text` has the question, and the answer behind it.
    fn is_answered_in(&self, text: &str) -> bool {
        text.split_once("Can everybody log in? ")
            .is_some_and(|(_, rest)| self.begins(rest))
    }
}

fn require(is_right: bool, view: &str, shown: impl Display) -> Checked {
    match is_right {
        true => Ok(()),
        false => Err(format!("{view} shows {shown}")),
    }
}

/// Checks the API and the metrics of each running proxy, and all other views of the first one.
pub fn check_all(tier: &Tier<Dovecot>, browser: &Browser, expected: &Expected) -> Checked {
    for &proxy in &expected.running {
        check_api(tier, proxy, expected)?;
        check_metrics(tier, proxy, expected)?;
    }
    check_dashboard(tier, browser, expected)?;
    check_plugin(tier, expected)?;
    check_pipe(tier, expected)?;
    check_terminal(tier, expected)
}

pub fn check_api(tier: &Tier<Dovecot>, proxy: usize, expected: &Expected) -> Checked {
    let json = http(&tier.proxies[proxy].site, "/api/v1/verdict");
    require(expected.matches(&json), "the API", &json)
}

fn check_metrics(tier: &Tier<Dovecot>, proxy: usize, expected: &Expected) -> Checked {
    let metrics = http(&tier.proxies[proxy].site, "/metrics");
    let answer = expected.answer.word();
    let of_three = answer.replace("at_risk", "yes");
    let cause = expected.cause.map_or("", Cause::word);
    let mut series = vec![
        format!("homing_tier_verdict{{answer=\"{answer}\"}}"),
        format!("homing_everybody_can_log_in{{answer=\"{of_three}\"}}"),
    ];
    for (label, names) in [
        ("backend", &expected.backends),
        ("proxy", &expected.proxies),
    ] {
        series.extend(
            names
                .iter()
                .map(|name| format!("cause=\"{cause}\",{label}=\"{name}\"}}")),
        );
    }
    series.retain(|series| !metrics.contains(&format!("{series} 1.0\n")));
    require(series.is_empty(), "/metrics", format!("none of {series:?}"))
}

fn check_plugin(tier: &Tier<Dovecot>, expected: &Expected) -> Checked {
    let code = match expected.answer {
        Answer::Yes => 0,
        Answer::AtRisk => 1,
        Answer::Partly | Answer::No => 2,
    };
    let (status, line, _) = tier.run(0, &["status", "--check"]);
    let is_right = status == code && line.lines().count() == 1 && expected.begins(&line);
    require(
        is_right,
        "--check",
        format!("{line}, and exits with {status}"),
    )?;
    let (status, json, _) = tier.run(0, &["status", "--check", "--json"]);
    let is_right = status == code && expected.matches(&json);
    require(is_right, "--check --json", json)
}

fn check_pipe(tier: &Tier<Dovecot>, expected: &Expected) -> Checked {
    let (status, table, errors) = tier.run(0, &["status"]);
    assert_eq!(status, 0, "{errors}");
    assert!(
        table.starts_with("address") && table.matches(" up ").count() == 3,
        "{table}"
    );
    let is_right = match expected.answer {
        Answer::Yes => !errors.contains("Can everybody"),
        _ => expected.is_answered_in(&errors),
    };
    require(is_right, "standard error", errors)?;
    let (status, proxies, errors) = tier.run(0, &["proxy", "list"]);
    assert_eq!(status, 0, "{errors}");
    let answers = Vec::from_iter(proxies.lines().filter_map(|line| line.split_once("? ")));
    // Only a proxy at which logins fail has such a line.
    let needs_line = expected.answer == Answer::Partly
        && !expected.backends.is_empty()
        && expected.cause != Some(Cause::DeliveriesDeferred);
    let is_right = proxies.contains(&tier.proxy(0))
        && !(needs_line && answers.is_empty())
        && answers.iter().all(|(_, answer)| expected.begins(answer));
    require(is_right, "proxy list", &proxies)?;
    let (_, json, _) = tier.run(0, &["status", "--json"]);
    let rows: Vec<Value> = serde_json::from_str(&json).unwrap();
    let faulty = rows.iter().filter(|row| row["condition"].is_object());
    require(
        faulty.map(|row| &row["address"]).eq(&expected.backends),
        "--json",
        json,
    )
}

fn check_terminal(tier: &Tier<Dovecot>, expected: &Expected) -> Checked {
    let backends = [0, 1, 2].map(|number| tier.backend(number));
    let proxies = [0, 1, 2].map(|number| tier.proxy(number));
    for (command, names, culprits) in [
        ("status", &backends, &expected.backends),
        ("backend list", &backends, &expected.backends),
        ("proxy list", &proxies, &expected.proxies),
    ] {
        let screen = at_terminal(&tier.proxies[0].site.path("admin"), command);
        let has_answer = command == "status" || expected.answer != Answer::Yes;
        require(
            expected.is_answered_in(&screen) == has_answer,
            command,
            &screen,
        )?;
        for name in names {
            let row = screen
                .lines()
                .find(|line| line.starts_with(name))
                .expect(&screen);
            let looks_well = [" up ", " serving ", " drain"]
                .iter()
                .any(|state| row.contains(state));
            require(looks_well != culprits.contains(name), command, &screen)?;
        }
    }
    Ok(())
}

fn check_dashboard(tier: &Tier<Dovecot>, browser: &Browser, expected: &Expected) -> Checked {
    let answer = browser.text("#everybody");
    require(
        answer == expected.answer.phrase().to_lowercase(),
        "the dashboard",
        answer,
    )?;
    let keys = |rows: &str| {
        browser.script(&format!(
            "return [...document.querySelectorAll('{rows}')].map((row) => row.dataset.key).sort()"
        ))
    };
    let broken = keys("#backends .broken");
    require(
        broken == serde_json::json!(expected.backends),
        "the list of broken backends",
        &broken,
    )?;
    let mut healthy = Vec::from_iter((0..3).map(|number| tier.proxy(number)));
    healthy.retain(|proxy| !expected.proxies.contains(proxy));
    let green = keys("#proxies tr:has(.good)");
    require(
        green == serde_json::json!(healthy),
        "the list of green proxies",
        &green,
    )
}
