//! `--expand-env`: `${NAME}` in the values of a configuration file stands for a variable of the environment.
//!
//! Variables are replaced after the file has been parsed. So their text is never read as TOML, and cannot add a setting.

use std::env::{self, VarError};
use std::sync::atomic::{AtomicBool, Ordering};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::problem::Problems;

/// Bytes that all variables together may add to a file: as many as the file itself may have.
const MAX_ADDED: usize = 4 << 20;
/// Characters of an invalid reference that its error repeats.
const MAX_SHOWN: usize = 40;

static IS_ON: AtomicBool = AtomicBool::new(false);

/// Makes this process expand variables in every configuration file that it reads from now on. Like the environment
/// itself, the choice holds for the whole process, so a reload cannot differ from the start.
pub fn expand_variables() {
    IS_ON.store(true, Ordering::Relaxed);
}

/// Whether [`expand_variables`] has been called.
pub fn expands_variables() -> bool {
    IS_ON.load(Ordering::Relaxed)
}

/// Why a value cannot be expanded. No message repeats the text of a variable.
#[derive(Debug, thiserror::Error)]
enum VariableError {
    #[error("The environment variable {0} is not set")]
    Unset(String),
    #[error("The environment variable {0} is not UTF-8")]
    NotText(String),
    #[error("Invalid variable {0:?}")]
    Invalid(String),
    #[error("The environment variable {0} makes the file more than {MAX_ADDED} bytes longer")]
    TooLong(String),
}

/// Expands every string of a parsed file, if this process does so. Returns whether all could be expanded.
pub(super) fn expand(root: &mut DeTable<'_>, problems: &mut Problems<'_>) -> bool {
    let before = problems.errors.len();
    if expands_variables() {
        let mut expansion = Expansion { problems, added: 0 };
        expansion.table("", root);
    }
    problems.errors.len() == before
}

/// Names the flag in each error of a line that has a variable, if this process expands none.
pub(super) fn suggest_flag(problems: &mut Problems<'_>) {
    if expands_variables() || !problems.text().contains("${") {
        return;
    }
    let lines = problems.text().lines().map(|line| line.contains("${"));
    let has_variable: Vec<bool> = [false].into_iter().chain(lines).collect();
    for error in &mut problems.errors {
        if has_variable.get(error.line) == Some(&true) {
            error.what += " (${…} is replaced only with --expand-env)";
        }
    }
}

struct Expansion<'e, 'p> {
    problems: &'e mut Problems<'p>,
    /// Bytes of all variables so far.
    added: usize,
}

impl Expansion<'_, '_> {
    /// `prefix`: the keys that lead to the table, each with a dot behind it.
    fn table(&mut self, prefix: &str, table: &mut DeTable<'_>) {
        for (key, value) in table.iter_mut() {
            self.value(&format!("{prefix}{}", key.get_ref()), value);
        }
    }

    /// The parser limits how deep values are nested.
    fn value(&mut self, key: &str, value: &mut Spanned<DeValue<'_>>) {
        let at = value.span().start;
        match value.get_mut() {
            DeValue::String(text) if text.contains("${") => match self.text(text) {
                Ok(expanded) => *text = expanded.into(),
                Err(error) => {
                    let accepted = "${NAME} of a variable that is set, or $${ for a literal ${";
                    self.problems
                        .error(Some(at), key, error.to_string(), accepted);
                }
            },
            DeValue::Array(items) => items.iter_mut().for_each(|item| self.value(key, item)),
            DeValue::Table(table) => self.table(&format!("{key}."), table),
            _ => {}
        }
    }

    /// The text of a variable is not searched for further variables.
    fn text(&mut self, mut rest: &str) -> Result<String, VariableError> {
        let mut expanded = String::new();
        while let Some((before, behind)) = rest.split_once("${") {
            expanded.push_str(before);
            if before.ends_with('$') {
                expanded.push('{');
                rest = behind;
                continue;
            }
            let reference = behind.split_once('}');
            let Some((name, behind)) = reference.filter(|parts| is_name(parts.0)) else {
                let written = behind.split_inclusive('}').next().unwrap_or_default();
                let shown = "${".chars().chain(written.chars().take(MAX_SHOWN));
                return Err(VariableError::Invalid(shown.collect()));
            };
            expanded.push_str(&self.variable(name)?);
            rest = behind;
        }
        Ok(expanded + rest)
    }

    fn variable(&mut self, name: &str) -> Result<String, VariableError> {
        let text = env::var(name).map_err(|error| match error {
            VarError::NotPresent => VariableError::Unset(name.to_owned()),
            VarError::NotUnicode(_) => VariableError::NotText(name.to_owned()),
        })?;
        self.added += text.len();
        match self.added > MAX_ADDED {
            true => Err(VariableError::TooLong(name.to_owned())),
            false => Ok(text),
        }
    }
}

/// Whether a shell takes this for the name of a variable.
fn is_name(text: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    text.starts_with(|first: char| !first.is_ascii_digit()) && text.bytes().all(is_part)
}
