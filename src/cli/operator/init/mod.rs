//! `homing config init`: writes the files of a whole site, and prints the commands that install them.
//!
//! | module | what |
//! |---|---|
//! | `answers` | the command line, and the questions at a terminal |
//! | `discovery` | which protocols and keys the backends have |
//! | `site` | all that the files are made from |
//! | `proxy_files`, `dovecot_files`, `postfix_file` | the texts for each kind of host |
//! | `layout` | where the files go |
//! | `new_files` | writes them, and overwrites nothing |
//! | `instructions` | the commands, and what is left to do |

mod answers;
mod discovery;
mod dovecot_files;
mod instructions;
mod layout;
mod new_files;
mod postfix_file;
mod proxy_files;
mod site;
#[cfg(test)]
mod tests;

pub(crate) use answers::InitArgs;

use super::Done;
use super::display::output;
use super::failure::{Failure, Outcome};
use answers::Answers;
use layout::Layout;
use site::{Secrets, Site};

/// Fails with 75 if the files are written, but a backend would not get logins yet.
pub(crate) fn run(args: &InitArgs) -> Done {
    let layout = Layout::of(args)?;
    new_files::refuse_existing(&layout)?;
    let answers = Answers::collect(args)?;
    let found = discovery::discover(&answers.backends, &layout.config_file)?;
    output::print(&found.report())?;
    let secrets = Secrets::new()
        .map_err(|error| Failure::temporary(format!("no secret can be made: {error}")))?;
    let site = Site::new(answers, &found, secrets)?;
    new_files::write(&layout, &layout.files(&site))?;
    output::print(&instructions::text(&site, &layout))?;

    let mut outcome = Outcome::default();
    if !found.obstacles.is_empty() {
        let file = layout.config_file.display();
        eprintln!(
            "\nhoming: some backends would get no login. Correct them or {file} before you install:"
        );
    }
    for obstacle in &found.obstacles {
        outcome.report(&Failure::temporary(obstacle));
    }
    Ok(outcome)
}
