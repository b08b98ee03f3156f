//! Sessions between their login and their goodbye: which are busy, their commands, and their pauses.

use super::dialogue::Activity;
use super::{Sessions, State};
use crate::error::Error;
use crate::fleet::Shared;
use crate::plan::Plan;
use crate::tally::{Failure, Tally};

/// A command whose answer is not whole yet.
#[derive(Clone, Copy)]
pub(super) struct PendingCommand {
    pub(super) sent: u64,
    /// When the last byte came, or the command was sent.
    pub(super) heard: u64,
    pub(super) longest_pause: u64,
    pub(super) bytes: u64,
}

impl PendingCommand {
    pub(super) fn hear(&mut self, bytes: usize, now: u64) {
        self.longest_pause = self.longest_pause.max(now.saturating_sub(self.heard));
        self.heard = now;
        self.bytes += bytes as u64;
    }
}

/// What each connection does. The busy ones are spread evenly over each target's, and so over the order of logins: a
/// proxy may treat old sessions and new ones differently.
pub(super) fn activities(plan: &Plan) -> Vec<Activity> {
    let (all, fetching) = (u64::from(plan.connections), plan.session.fetching.into());
    let busy = u64::from(plan.session.chatty) + fetching;
    let is_among = |at: u64, some: u64, all: u64| (at + 1) * some / all > at * some / all;
    let mut by_target: Vec<_> = (0..all as usize).collect();
    by_target.sort_by_key(|index| index % plan.targets.len());
    let chosen = (0..).zip(by_target);
    let chosen = chosen.filter(|(at, _)| is_among(*at, busy, all));
    let usual = if plan.session.is_all_busy() {
        Activity::Chatty
    } else {
        Activity::Idle
    };
    let mut activities = vec![usual; all as usize];
    for (at, (_, index)) in (0..).zip(chosen) {
        activities[index] = match is_among(at, fetching, busy) {
            true => Activity::Fetching,
            false => Activity::Chatty,
        };
    }
    activities
}

impl Sessions {
    /// The time of a settled session has come: for its next command, for its goodbye, or to give it up.
    pub(super) fn beat(
        &mut self,
        shared: &mut Shared<'_>,
        index: usize,
        now: u64,
    ) -> Result<(), Error> {
        let client = &mut self.clients[index];
        let next = now + self.command_every;
        match client.asked {
            Some(asked) if now >= asked.heard + self.login_timeout => {
                return self.failed(shared, index, Failure::TimedOut, None);
            }
            Some(asked) => {
                self.look_at(index, next.min(asked.heard + self.login_timeout));
                return Ok(());
            }
            None if now >= client.until => self.leave(index, now),
            None => {
                let protocol = self.places[client.target].mail.protocol;
                let out = &mut client.outbox;
                client.dialogue.ask(protocol, client.activity, out);
                // Not `now`: the commands of many sessions are sent one after the other.
                let sent = crate::clock::now();
                client.asked = Some(PendingCommand {
                    sent,
                    heard: sent,
                    longest_pause: 0,
                    bytes: 0,
                });
                let next = next.min(client.until);
                self.look_at(index, next);
            }
        }
        self.serve(shared, index, false)
    }

    /// The answer to a command is whole.
    pub(super) fn answered(&mut self, tally: &mut Tally, index: usize, is_good: bool) {
        let client = &mut self.clients[index];
        let Some(asked) = client.asked.take() else {
            return;
        };
        let PendingCommand { sent, heard, .. } = asked;
        self.log.paused(asked.longest_pause, sent, heard);
        if is_good {
            self.log
                .answered(client.activity, &asked, &mut tally.requests);
        } else {
            self.log.refused();
        }
        if heard >= client.until {
            self.leave(index, heard);
        }
    }

    /// Notes what a command has waited so far, because no answer will count any more.
    pub(super) fn unanswered(&mut self, tally: &mut Tally, index: usize, now: u64) {
        if let Some(mut asked) = self.clients[index].asked {
            asked.hear(0, now);
            self.log.paused(asked.longest_pause, asked.sent, now);
            self.log
                .unanswered(self.clients[index].activity, &asked, &mut tally.requests);
        }
    }

    /// Ends the notes about phases, commands and outages.
    pub(super) fn end_log(&mut self, tally: &mut Tally, now: u64) {
        self.end_outages(tally, now);
        for index in 0..self.clients.len() {
            self.clients[index].end_phase(&mut self.log, now);
            self.unanswered(tally, index, now);
        }
        self.log.end(now);
    }

    /// The run ends: each session says goodbye as soon as it has its answer.
    pub(super) fn drain(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        self.drained = true;
        self.give_up_recovery(shared, now)?;
        self.end_log(&mut shared.tally, now);
        for index in 0..self.clients.len() {
            let client = &mut self.clients[index];
            client.until = now;
            if client.state == State::Entered && client.dialogue.is_settled() {
                self.beat(shared, index, now)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_has_its_share_of_busy_sessions() {
        let mut plan = Plan::new("imap:127.0.0.1:143".parse().unwrap());
        plan.targets.push("imaps:127.0.0.1:993".parse().unwrap());
        (plan.connections, plan.session.chatty, plan.session.fetching) = (900, 24, 6);
        let all = activities(&plan);
        for target in 0..2 {
            let own = || all.iter().skip(target).step_by(2);
            let count = |wanted| own().filter(|it| **it == wanted).count();
            assert_eq!(
                (count(Activity::Chatty), count(Activity::Fetching)),
                (12, 3)
            );
        }
        assert!(all[800..].contains(&Activity::Chatty));
    }
}
