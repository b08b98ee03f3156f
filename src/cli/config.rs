//! `homing config`.

use std::process::ExitCode;

use clap::Subcommand;

use super::{USAGE, example, import, operator};
use homing_settings::table::{self, HEALTH_KEYS, LISTENER_KEYS, ListenerKey, Spec, TAG_KEYS};

#[derive(Subcommand)]
pub(super) enum ConfigCommand {
    /// Write the files of a whole site: for the proxies, Dovecot and Postfix. It overwrites nothing.
    Init(operator::InitArgs),
    /// Print an example file: configuration, Dovecot include, systemd unit, alerts, Grafana dashboard.
    Example(example::ExampleArgs),
    /// Explain a setting: its purpose, its default and its values.
    Explain {
        /// A setting, or a key of a table such as listener.allow [default: all, as Markdown].
        name: Option<String>,
    },
    /// Show the configuration in force, and where proxies differ.
    Show(operator::ConfigShowArgs),
    /// Convert the configuration of a Dovecot director or proxy for Homing.
    Import(import::ImportArgs),
}

pub(super) fn run(command: ConfigCommand) -> ExitCode {
    match command {
        ConfigCommand::Init(args) => operator::exit(operator::init(&args)),
        ConfigCommand::Example(args) => example::example(&args),
        ConfigCommand::Explain { name } => explain(name.as_deref()),
        ConfigCommand::Show(args) => operator::exit(operator::show_config(&args)),
        ConfigCommand::Import(args) => import::import(&args),
    }
}

/// Explains one setting, or prints the reference of all.
fn explain(name: Option<&str>) -> ExitCode {
    let Some(name) = name else {
        print!("{}", homing_settings::manual_page());
        return ExitCode::SUCCESS;
    };
    let Some(text) = table::find(name)
        .map(setting_text)
        .or_else(|| table_text(name))
    else {
        eprintln!(
            "homing: Unknown setting: {name}\n    accepted: {}",
            homing_settings::suggestion(name)
        );
        return ExitCode::from(USAGE);
    };
    print!("{text}");
    ExitCode::SUCCESS
}

fn setting_text(spec: &Spec) -> String {
    let default = if spec.default.is_empty() {
        "none"
    } else {
        spec.default
    };
    let accepts = spec.accepts();
    let mut fields = vec![
        ("accepts", &*accepts),
        ("default", default),
        ("applies", spec.reload().name()),
    ];
    if spec.name != spec.preferred_name {
        fields.push(("older name", spec.name));
    }
    paragraph(spec.preferred_name, spec.about, &fields)
}

/// One key of a table, or all its keys.
fn table_text(name: &str) -> Option<String> {
    let (table, key) = name
        .split_once('.')
        .map_or((name, None), |(table, key)| (table, Some(key)));
    let keys: &[ListenerKey] = match table {
        "listener" => &LISTENER_KEYS,
        "health_check" => &HEALTH_KEYS,
        "tag" => &TAG_KEYS,
        _ => return None,
    };
    let meant = keys
        .iter()
        .filter(|known| key.is_none_or(|key| key == known.name));
    let texts = meant.map(|key| {
        paragraph(
            &format!("{table}.{}", key.name),
            key.about,
            &[("accepts", key.accepts)],
        )
    });
    Some(Vec::from_iter(texts).join("\n")).filter(|text| !text.is_empty())
}

fn paragraph(name: &str, about: &str, fields: &[(&str, &str)]) -> String {
    let mut text = format!("{name}\n  {}\n", operator::folded(about, 2));
    for (label, value) in fields {
        text += &format!(
            "  {:<12}{}\n",
            format!("{label}:"),
            operator::folded(value, 14)
        );
    }
    text
}
