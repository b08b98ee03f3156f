//! The check of `proxy remove`: sessions that no lease ends would go on at a removed proxy, and miss every later move.

use crate::operator::connection::client::Client;
use crate::operator::display::output::safe;
use crate::operator::failure::Failure;
use crate::operator::tier;
use homing_api::names::WrittenName;
use homing_api::operator::ring::{ChangeProxy, ProxyAddress};
use homing_api::ring_report::NoAnswer;
use homing_api::tier::{ListTierSettings, ProxySummary, ShowTier, TierSetting, TierSettings};
use homing_core::words::counted;
use homing_settings::key;
use homing_wire::name_text::host_text;

const STOP: &str = "Stop it first";
const DRAIN: &str = "Run `homing proxy drain --wait` there, or stop it";

/// Fails while the proxy is heard, and has or accepts clients that no lease stops. Dovecot's director cannot ask the
/// tier, and removes it unchecked.
pub(super) fn check(client: &mut Client, removal: &ChangeProxy) -> Result<(), Failure> {
    if !client.features()?.is_homing {
        return Ok(());
    }
    let report = tier::call(client, ShowTier::default())?;
    for silent in &report.unanswered {
        if silent.reason != NoAnswer::Timeout && is_meant(removal, &silent.proxy) {
            let state = "is running, and does not say whether it has clients";
            return Err(refusal(&silent.proxy, state, STOP));
        }
    }
    for summary in &report.proxies {
        if is_meant(removal, &summary.proxy) {
            judge(summary, &tier::call(client, ListTierSettings::default())?)?;
        }
    }
    Ok(())
}

fn judge(summary: &ProxySummary, settings: &TierSettings) -> Result<(), Failure> {
    let ProxySummary { proxy, state, .. } = summary;
    let has_fencing = settings.items.iter().any(|setting| {
        setting.name == key::director_fencing.preferred_name
            && value_at(setting, proxy) == Some("yes")
    });
    if state.serves_dovecot {
        // No drain ends their lookups, and no lease their sessions.
        Err(refusal(proxy, "may serve Dovecot's processes", STOP))
    } else if has_fencing {
        Ok(())
    } else if state.connections > 0 {
        let state = format!("has {}", counted(state.connections, "client"));
        Err(refusal(proxy, &state, DRAIN))
    } else if state.serves_mail && state.state != "drained" {
        Err(refusal(proxy, "accepts clients", DRAIN))
    } else {
        Ok(())
    }
}

/// The value that a proxy has for a setting, if any.
fn value_at<'s>(setting: &'s TierSetting, proxy: &str) -> Option<&'s str> {
    let mut values = setting.values.iter();
    let own = values.find(|value| value.proxies.iter().any(|name| name == proxy))?;
    Some(own.value.as_str()).filter(|value| !value.is_empty())
}

/// Whether the command may remove the proxy that reports call `shown`. Without a port that is any at its address.
fn is_meant(removal: &ChangeProxy, shown: &str) -> bool {
    let wanted = match &removal.proxy {
        ProxyAddress::Ip(ip) => host_text(*ip),
        ProxyAddress::Name(WrittenName(name)) => name.to_string(),
    };
    shown.rsplit_once(':').is_some_and(|(host, port)| {
        host.trim_matches(['[', ']']) == wanted
            && removal.port.is_none_or(|wanted| port.parse() == Ok(wanted))
    })
}

fn refusal(proxy: &str, state: &str, remedy: &str) -> Failure {
    Failure::temporary(format!(
        "{} is not removed: it {state}. Its sessions would go on, and users could be on two backends. \
         {remedy}. --force removes it anyway",
        safe(proxy)
    ))
}
