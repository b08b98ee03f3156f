//! What a client of the admin socket reads while its operation runs, and how it finishes one that comes back
//! (docs/protocol/admin.md, operations).

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Conversation;
use super::restore::RestoredStep;
use crate::Response;
use crate::features::Features;
use crate::requests::ApiError;
use homing_core::Mono;
use homing_wire::admin::Command;

/// One line about an operation. All but `Step`, `Restored`, `Remark` and `Caveat` are the last one.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// This command has begun. The next line may take as long as its response.
    Step(Command),
    /// A step of a restore has ended. Its command has no `Step` line.
    Restored(Box<RestoredStep>),
    /// A text for the operator.
    Remark(String),
    /// What the operator must know if the operation fails from here on.
    Caveat(Option<String>),
    /// The reply of the operation.
    Ok(Value),
    /// The operation has not begun: the daemon does not know it in this form.
    Err(ApiError),
    /// A step had an unexpected response.
    Failed(String),
    /// The daemon leaves the rest to the client. These are the responses to the steps so far. If that to the last step
    /// is missing, it follows as the reply to a plain command.
    Returned(Vec<Response>),
}

impl Progress {
    /// Appends the line.
    pub fn write(&self, out: &mut Vec<u8>) {
        serde_json::to_writer(&mut *out, self).expect("replies have only strings as keys");
        out.push(b'\n');
    }
}

/// A step that the daemon has taken, with its response.
pub type TakenStep<Fault> = (Command, Result<Response, Fault>);

/// Runs a returned operation from its start, without taking a step twice: those of the daemon get their old responses.
pub struct Resumed<'a, C: Conversation> {
    proxy: &'a mut C,
    taken: VecDeque<TakenStep<C::Fault>>,
    /// How many of the coming remarks and restored steps the operator has read already.
    remarks: usize,
    /// The daemon has made the next pause already.
    is_behind: bool,
}

impl<'a, C: Conversation> Resumed<'a, C> {
    /// Goes on at `proxy`, after the daemon has taken these steps and made this many remarks.
    pub fn new(proxy: &'a mut C, taken: Vec<TakenStep<C::Fault>>, remarks: usize) -> Self {
        Resumed {
            proxy,
            taken: taken.into(),
            remarks,
            is_behind: false,
        }
    }
}

impl<C: Conversation> Conversation for Resumed<'_, C> {
    type Fault = C::Fault;

    async fn ask(&mut self, command: &Command) -> Result<Response, C::Fault> {
        // A daemon of another release may have asked more questions, or fewer.
        let position = self.taken.iter().position(|(taken, _)| taken == command);
        let step = position.and_then(|position| self.taken.remove(position));
        self.is_behind = position.is_some_and(|position| position < self.taken.len());
        match step {
            Some((_, response)) => response,
            None => self.proxy.ask(command).await,
        }
    }

    async fn ask_batch(&mut self, commands: &[Command]) -> Result<Vec<Response>, C::Fault> {
        let mut responses = Vec::new();
        for command in commands {
            if self.taken.iter().all(|(taken, _)| taken != command) {
                break;
            }
            responses.push(self.ask(command).await?);
        }
        let rest = &commands[responses.len()..];
        responses.extend(self.proxy.ask_batch(rest).await?);
        Ok(responses)
    }

    fn features(&mut self) -> Result<Features, C::Fault> {
        self.proxy.features()
    }

    fn now(&self) -> Mono {
        self.proxy.now()
    }

    async fn pause(&mut self, time: Duration) {
        if !self.is_behind {
            self.proxy.pause(time).await;
        }
    }

    fn unexpected(&self, what: &dyn Display) -> C::Fault {
        self.proxy.unexpected(what)
    }

    fn caveat(&mut self, text: Option<String>) {
        self.proxy.caveat(text);
    }

    fn restored(&mut self, step: &RestoredStep) -> Result<(), C::Fault> {
        match self.remarks {
            0 => self.proxy.restored(step)?,
            _ => self.remarks -= 1,
        }
        Ok(())
    }

    fn remark(&mut self, text: &str) {
        match self.remarks {
            0 => self.proxy.remark(text),
            _ => self.remarks -= 1,
        }
    }
}
