//! What `homing status` says of the sandbox.

use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::{Done, connect};
use homing_api::sandbox::{SandboxLayer, ShowSandbox};

/// `status --sandbox`: each layer, and why it is not in force.
pub(crate) fn status(common: &AdminOptions) -> Done {
    let layers = connect(common)?.call(ShowSandbox {})??.layers;
    output::list(common.json, &layers, || {
        let mut table = Table::new(&["layer", "in force", "why not"]);
        for it in &layers {
            let in_force = if it.in_force { "yes" } else { "no" };
            let why = it.why.clone().unwrap_or_default();
            table.row([it.layer.clone(), in_force.to_owned(), why]);
        }
        table.wide(common.wide)
    })?;
    Ok(Outcome::default())
}

/// One line below the backends, for people at a terminal. Dovecot's director gets no line.
pub(crate) fn tell(client: &mut Client) -> Result<(), Failure> {
    let Some(room) = output::terminal() else {
        return Ok(());
    };
    let Ok(Ok(sandbox)) = client.call(ShowSandbox {}) else {
        return Ok(());
    };
    let line = output::safe(&summary(&sandbox.layers)).to_string();
    output::print(&format!("\n{}\n", output::folded(&line, 2, Some(room))))
}

fn summary(layers: &[SandboxLayer]) -> String {
    let names = |in_force| {
        let some = layers.iter().filter(|it| it.in_force == in_force);
        Vec::from_iter(some.map(|it| it.layer.as_str())).join(", ")
    };
    match (names(true).as_str(), names(false).as_str()) {
        (all, "") => format!("Sandbox: {all}"),
        ("", _) => "Sandbox: none. More: homing status --sandbox".to_owned(),
        (some, rest) => format!("Sandbox: {some}; not {rest}. More: homing status --sandbox"),
    }
}

#[test]
fn the_summary_names_the_layers_that_are_missing() {
    let of = |landlock, seccomp| {
        let layer = |(name, in_force): (&str, bool)| SandboxLayer {
            layer: name.to_owned(),
            in_force,
            why: None,
        };
        summary(&[("landlock", landlock), ("seccomp", seccomp)].map(layer))
    };
    assert_eq!(of(true, true), "Sandbox: landlock, seccomp");
    assert!(of(false, true).starts_with("Sandbox: seccomp; not landlock. More"));
    assert!(of(false, false).starts_with("Sandbox: none. More"));
}
