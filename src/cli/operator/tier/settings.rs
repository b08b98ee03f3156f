//! `homing config show`.

use clap::Args;

use super::TierOptions;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::Outcome;
use crate::operator::ring::ring_report::name_unanswered;
use crate::operator::{Done, connect};
use homing_api::tier::{ListTierSettings, TierSetting};

#[derive(Args, Debug)]
pub(crate) struct ConfigShowArgs {
    #[command(flatten)]
    options: TierOptions,
    /// Also the settings that have their default at all proxies.
    #[arg(long)]
    all: bool,
}

pub(crate) fn show(args: &ConfigShowArgs) -> Done {
    let request = ListTierSettings {
        local: args.options.local,
    };
    let mut settings = super::call(&mut connect(&args.options.common)?, request)?;
    settings
        .items
        .retain(|setting| args.all || !setting.is_default || setting.values.len() > 1);
    match args.options.common.json {
        true => output::json(&settings)?,
        false => output::print(&text(&settings.items))?,
    }
    let mut outcome = Outcome::default();
    name_unanswered(&settings.unanswered, &mut outcome);
    Ok(outcome)
}

/// The differences stand last, where a long output leaves them in sight.
fn text(settings: &[TierSetting]) -> String {
    let (equal, different): (Vec<_>, Vec<_>) = settings
        .iter()
        .partition(|setting| setting.values.len() == 1);
    let mut lines = Vec::from_iter(
        equal
            .iter()
            .map(|setting| format!("{} = {:?}", setting.name, setting.values[0].value)),
    );
    if !different.is_empty() {
        lines.extend([String::new(), "# The proxies differ:".to_owned()]);
    }
    for setting in different {
        let values = setting.values.iter();
        lines.extend(values.map(|own| {
            format!(
                "{} = {:?}  # at {}",
                setting.name,
                own.value,
                own.proxies.join(", ")
            )
        }));
    }
    lines.iter().map(|line| safe(line) + "\n").collect()
}
