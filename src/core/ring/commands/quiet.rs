//! QUIET: which users are quiet at all proxies (docs/protocol/ring-extensions.md, graceful commands).
//!
//! A question goes round the ring: which of these users pass a [`QuietTest`]? Each proxy leaves out those who fail it
//! there. The command goes on for those whom the question still names when it is home.

use super::grace::GracePeriod;
use crate::ring::driver::{ConnId, LocalProxy, Table};
use crate::ring::moves::leaving::MoveStart;
use crate::ring::tier::TierState;
use crate::ring::tier::questions::{Proposal, QuietPurpose};
use crate::users::shard_of;
use crate::{TagId, UserHash, UserKey};
use homing_wire::ring::{Command, Hash, MAX_QUIET, MemberId, QuietTest};

/// Most users who wait for the next questions: as many as go into some of them.
const MAX_PROPOSED: usize = 8 * MAX_QUIET;

/// What QUIET and QUIET-IF say.
#[derive(Debug)]
pub(crate) struct QuietLine {
    pub asker: MemberId,
    pub number: u32,
    pub test: QuietTest,
    pub users: Vec<Hash>,
}

/// What has come of a question of ours.
#[derive(Debug)]
pub(crate) enum QuietAnswer {
    /// All proxies were asked, and these users are quiet at the others.
    Quiet(Vec<Proposal>),
    /// This proxy does not know the question.
    NotAsked(MemberId),
}

/// Asks one question at a time, and collects the users for the next ones.
#[derive(Debug, Default)]
pub(crate) struct QuietQuestions {
    /// Users who are quiet here, and must be asked for.
    proposed: Vec<Proposal>,
    /// [`LocalProxy::take_quiet_inquiries`] may have more.
    has_inquiries: bool,
}

impl QuietQuestions {
    /// The proxy has left [`LocalProxy::take_quiet_inquiries`].
    pub fn note_inquiries(&mut self) {
        self.has_inquiries = true;
    }

    /// Whether inquiries wait although no question is under way.
    pub fn can_ask_more(&self, tier: &TierState) -> bool {
        self.has_inquiries && tier.questions.quiet.is_empty()
    }

    /// Has a user asked for if it is quiet here. The rest of `grace` decides what counts as quiet.
    pub fn propose<T: Table>(
        &mut self,
        key: UserKey,
        purpose: QuietPurpose,
        grace: &GracePeriod,
        tier: &TierState,
        table: &mut T,
    ) -> MoveStart {
        if self.proposed.len() >= MAX_PROPOSED {
            return MoveStart::Full;
        }
        let is_same =
            |proposal: &Proposal| proposal.key == key && proposal.purpose != QuietPurpose::Inquiry;
        if tier
            .questions
            .quiet
            .subjects()
            .flatten()
            .chain(&self.proposed)
            .any(is_same)
        {
            return MoveStart::Passed;
        }
        let proposal = Proposal {
            key,
            purpose,
            test: grace.test(tier.now().mono),
            accepts_gap: grace.accepts_gaps(tier.now().mono),
        };
        if is_quiet(key.hash, proposal.test, false, tier, table) {
            self.proposed.push(proposal);
            return MoveStart::Asked;
        }
        self.propose_gap(proposal, tier, table)
    }

    /// A user has failed its test. Has it asked for if it is between two sessions, and that will do.
    fn propose_gap<T: Table>(
        &mut self,
        failed: Proposal,
        tier: &TierState,
        table: &mut T,
    ) -> MoveStart {
        let test = QuietTest::NoSession;
        if !failed.accepts_gap || !is_quiet(failed.key.hash, test, false, tier, table) {
            return MoveStart::Passed;
        }
        self.proposed.push(Proposal {
            test,
            accepts_gap: false,
            ..failed
        });
        MoveStart::Asked
    }

    /// Takes the proxy's inquiries for one question at a time, so that they take turns with the commands.
    fn propose_inquiries<T: Table>(&mut self, tier: &TierState, table: &mut T) {
        let purpose = QuietPurpose::Inquiry;
        if !self.has_inquiries
            || self
                .proposed
                .iter()
                .any(|proposal| proposal.purpose == purpose)
        {
            return;
        }
        let most = tier.mesh.right().map_or(usize::MAX, |_| MAX_QUIET);
        let users = table.proxy().take_quiet_inquiries(most);
        self.has_inquiries = users.len() == most;
        self.proposed.extend(users.into_iter().map(|hash| Proposal {
            key: UserKey {
                tag: TagId(0),
                hash,
            },
            purpose,
            test: QuietTest::Inquiry,
            accepts_gap: false,
        }));
    }

    /// Sends the next question unless one is under way. `must_ask`: even without users. Returns the answer if it is there
    /// at once, as it is without other proxies.
    pub fn ask<T: Table>(
        &mut self,
        must_ask: bool,
        tier: &mut TierState,
        table: &mut T,
    ) -> Option<QuietAnswer> {
        self.propose_inquiries(tier, table);
        if !tier.questions.quiet.is_empty() || self.proposed.is_empty() && !must_ask {
            return None;
        }
        if tier.mesh.right().is_none() {
            return Some(QuietAnswer::Quiet(std::mem::take(&mut self.proposed)));
        }
        let test = self
            .proposed
            .first()
            .map_or(QuietTest::Silence, |first| first.test);
        let alike = self
            .proposed
            .extract_if(.., |proposal| proposal.test == test);
        let about: Vec<Proposal> = alike.take(MAX_QUIET).collect();
        let line = QuietLine {
            asker: tier.mesh.me(),
            test,
            users: about
                .iter()
                .filter_map(|proposal| Hash::new(proposal.key.hash.0))
                .collect(),
            number: tier.questions.quiet.open(about, tier.mesh.now().mono),
        };
        self.pass_on(line, tier, table)
    }

    /// Gives a question to our right. If that is Dovecot's director, the asker is told.
    fn pass_on<T: Table>(
        &self,
        line: QuietLine,
        tier: &mut TierState,
        table: &mut T,
    ) -> Option<QuietAnswer> {
        let right = tier.mesh.right()?;
        let peer = tier.mesh.connection(right)?;
        if !peer.is_homing() {
            return self.not_asked(line.asker, line.number, peer.member()?, tier, table);
        }
        let question = Command::Quiet {
            proxy: line.asker,
            number: line.number,
            test: line.test,
            users: line.users,
        };
        tier.mesh.send(right, &question);
        None
    }

    /// Handles a received QUIET or QUIET-IF line. Returns the answer if it is ours.
    pub fn received<T: Table>(
        &mut self,
        id: ConnId,
        mut line: QuietLine,
        tier: &mut TierState,
        table: &mut T,
    ) -> Option<QuietAnswer> {
        if tier.mesh.left() != Some(id) {
            return None;
        }
        if line.asker == tier.mesh.me() {
            let question = tier.questions.quiet.close(line.number)?;
            return Some(self.is_home(question.subject, &line.users, tier, table));
        }
        // A question of a proxy that has gone ends here the second time.
        if !tier
            .mesh
            .members_mut()
            .get_mut(line.asker)?
            .has_asked(line.number)
        {
            return None;
        }
        line.users
            .retain(|hash| is_quiet(UserHash(hash.get()), line.test, true, tier, table));
        self.pass_on(line, tier, table)
    }

    /// Our question has been at all proxies. `quiet`: the users whom none has left out.
    fn is_home<T: Table>(
        &mut self,
        about: Vec<Proposal>,
        quiet: &[Hash],
        tier: &TierState,
        table: &mut T,
    ) -> QuietAnswer {
        let mut passed = Vec::new();
        for proposal in about {
            let user = proposal.key.hash;
            if quiet.iter().any(|hash| hash.get() == user.0) {
                passed.push(proposal);
            } else if proposal.purpose == QuietPurpose::Inquiry {
                table.proxy().quiet_inquiry_answered(user, false);
            } else {
                self.propose_gap(proposal, tier, table);
            }
        }
        QuietAnswer::Quiet(passed)
    }

    /// Proxy `by` does not know a question. That goes back from left to left. Returns the answer if it is ours.
    pub fn not_asked<T: Table>(
        &self,
        asker: MemberId,
        number: u32,
        by: MemberId,
        tier: &mut TierState,
        table: &mut T,
    ) -> Option<QuietAnswer> {
        if asker != tier.mesh.me() {
            let line = Command::NotAsked {
                proxy: asker,
                number,
                by,
            };
            tier.mesh.send(tier.mesh.left()?, &line);
            return None;
        }
        for proposal in tier.questions.quiet.close(number)?.subject {
            // The proxy has to go by its own sessions.
            if proposal.purpose == QuietPurpose::Inquiry {
                table
                    .proxy()
                    .quiet_inquiry_answered(proposal.key.hash, true);
            }
        }
        Some(QuietAnswer::NotAsked(by))
    }
}

/// Whether a user passes a test here. `ends`: its sessions are about to end.
pub(crate) fn is_quiet<T: Table>(
    user: UserHash,
    test: QuietTest,
    ends: bool,
    tier: &TierState,
    table: &mut T,
) -> bool {
    if test == QuietTest::Inquiry {
        return table.proxy().is_quiet(user, test, false);
    }
    let is_unseen = table.with(shard_of(user), |shard| {
        shard.has_unseen_sessions(user, tier.now().wall, tier.snapshot())
    });
    !is_unseen && !tier.mesh.misses_sessions() && table.proxy().is_quiet(user, test, ends)
}
