//! All that the status can say. Each finding is declared once, and has a function that states it.
//!
//! Rules decide when a finding applies: [`availability`](crate::availability) for a proxy's own state, and
//! `homing_api::verdict` for the tier. CONTRIBUTING.md has the recipe for a new one.
//!
//! | module | what it is about |
//! |---|---|
//! | `table` | the declarations |
//! | `answer` | how bad a finding is |
//! | `cause` | the groups of findings, and their rank |

mod answer;
mod cause;
mod table;

pub use answer::Answer;
pub use cause::Cause;
pub use table::*;

/// A declared finding, with its values filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// The finding's name in JSON and metrics. No release changes it.
    pub code: &'static str,
    /// The group of the finding.
    pub cause: Cause,
    /// The verdict for the backend or proxy at fault.
    pub answer: Answer,
    /// The proxy's own answer. Unlike the verdict it does not wait for users to fail.
    pub own_answer: Answer,
    /// Whether the verdict lists the finding, if that is a note.
    pub listed: Listed,
    /// The words with which the verdict begins, with `{}` for the backends or proxies at fault.
    pub heading: &'static str,
    /// The words after the heading, and all that the proxy's own answer has. Empty: none.
    pub text: String,
    /// The command that tells more, or mends the fault.
    pub next_command: String,
}

impl Statement {
    /// A statement with the defaults of the table. Rules call the table's functions.
    pub fn new(
        code: &'static str,
        cause: Cause,
        answer: Answer,
        next_command: String,
    ) -> Statement {
        Statement {
            code,
            cause,
            answer,
            own_answer: Answer::Yes,
            listed: Listed::Always,
            heading: "{}",
            text: String::new(),
            next_command,
        }
    }

    /// Lowers both answers to `worst`. The table has the worst case, and a rule may know of a milder one.
    #[must_use]
    pub fn at_most(mut self, worst: Answer) -> Statement {
        self.answer = self.answer.min(worst);
        self.own_answer = self.own_answer.min(worst);
        self
    }
}

/// Whether the verdict lists a note of the proxy that judges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listed {
    /// The note is always listed.
    Always,
    /// A finding with this cause says the same for the whole tier.
    Unless(Cause),
    /// Another report has the note.
    Never,
}

/// A finding as the manual lists it.
#[derive(Clone, Debug)]
pub struct Declaration {
    /// The statement, with the name of each value in capitals.
    pub example: Statement,
    /// What the finding means, and what to do, in Markdown.
    pub advice: &'static str,
    /// The page and section that tell more, from the root of the repository.
    pub manual: &'static str,
}

/// Gives each row a function that is named as its code, and lists all rows. `table.rs` describes a row.
macro_rules! findings {
    ($(
        $(#[doc = $advice:literal])+
        $code:ident($($value:ident),*): $cause:ident, $answer:ident,
        $(own: $own:ident,)?
        $(listed: $listed:expr,)?
        $(heading: $heading:literal,)?
        $(text: $text:literal,)?
        next: $next:literal,
        see: $manual:literal;
    )*) => {
        $(
            $(#[doc = $advice])+
            pub fn $code($($value: impl std::fmt::Display),*) -> Statement {
                let next_command = format_args!($next).to_string();
                Statement {
                    $(own_answer: Answer::$own,)?
                    $(listed: $listed,)?
                    $(heading: $heading,)?
                    $(text: format_args!($text).to_string(),)?
                    ..Statement::new(stringify!($code), Cause::$cause, Answer::$answer, next_command)
                }
            }
        )*

        /// All findings, in the order of the table.
        pub fn declarations() -> Vec<Declaration> {
            vec![$(Declaration {
                example: $code($(stringify!($value).to_uppercase()),*),
                advice: concat!($($advice),+).trim_start(),
                manual: $manual,
            }),*]
        }
    };
}
use findings;
