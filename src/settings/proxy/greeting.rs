//! `login_greeting`: one text that is plain text in the greeting of every protocol.

use crate::schema::table::Spec;
use crate::schema::value::{FromText, InvalidValue, SettingType};

/// With the longest host name this still fits the 512 bytes of a line in SMTP and POP3.
const MAX_LENGTH: usize = 200;
/// Clients take these for a response code, for POP3's offer of APOP, or for a literal.
const BRACKETS: &str = "[]<>{}";

/// Printable ASCII in which no client finds syntax of its protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Greeting(String);

impl Greeting {
    /// The text without quoting, which ManageSieve still needs.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl SettingType for Greeting {
    const ACCEPTED: Option<&'static str> =
        Some("1 to 200 printable ASCII characters, without square, angle or curly brackets");

    fn show(&self, _: &Spec) -> String {
        self.0.clone()
    }
}

impl FromText for Greeting {
    fn set(&mut self, _: &Spec, text: &str) -> Result<(), InvalidValue> {
        let is_plain =
            |character: char| matches!(character, ' '..='~') && !BRACKETS.contains(character);
        if let Some(character) = text.chars().find(|character| !is_plain(*character)) {
            return Err(format!("Clients may misread {character:?} in a greeting").into());
        }
        if text.trim().is_empty() {
            return Err("The greeting is empty".into());
        }
        if text.len() > MAX_LENGTH {
            return Err("The greeting is too long".into());
        }
        text.clone_into(&mut self.0);
        Ok(())
    }
}
