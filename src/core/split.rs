//! What keeps this proxy apart from others of its list, and when the log says so (docs/guides/ring.md, splits).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Mono;
use crate::members::Rejection;
use homing_wire::dns_name::DnsName;
use homing_wire::ring::MemberId;

/// A restart of another proxy, or the closing of the ring round it, is over sooner and needs no line.
const LASTING: Duration = Duration::from_secs(5);
/// A split that goes on is logged again after this time.
const REMINDER: Duration = Duration::from_hours(1);

/// The default is a whole ring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Split {
    /// Proxies in the list, this one included.
    pub proxies: usize,
    /// The proxies that are not in this proxy's ring.
    pub unreached: BTreeSet<MemberId>,
    /// The proxies that answer, and do not let this one in.
    pub rejections: BTreeMap<MemberId, Rejection>,
    /// The proxy that may be serving as a half. No majority counts without it, also if the list has grown.
    pub partner: Option<MemberId>,
    /// An authenticated majority refuses it, or it was removed, so it serves no clients.
    pub is_excluded: bool,
    /// The proxy at which an operator has removed this one.
    pub removed_by: Option<MemberId>,
    /// The proxy that this one has removed, and that has removed this one. The lower of the two stays.
    pub mutual_removal: Option<MemberId>,
}

impl Split {
    /// Whether every proxy of the list is reached, and none rejects this one.
    pub fn is_whole(&self) -> bool {
        self.unreached.is_empty() && self.rejections.is_empty()
    }

    /// Whether the list has other proxies, and none of them is reached.
    pub fn is_alone(&self) -> bool {
        self.proxies > 1 && self.unreached.len() + 1 == self.proxies
    }

    /// The missing proxies and both remedies, if the reached ones are no majority, or lack the partner.
    pub fn way_to_majority(&self) -> Option<String> {
        let first = self.unreached.first()?;
        let (them, each) = match self.unreached.len() {
            1 => ("it", first.to_string()),
            _ => ("them", "PROXY".to_owned()),
        };
        let lacks_partner = self
            .partner
            .filter(|partner| self.proxies > 2 && self.unreached.contains(partner));
        let half = lacks_partner.map_or_else(String::new, |partner| {
            format!(", and {partner} may be serving as one of two")
        });
        (2 * self.unreached.len() >= self.proxies || lacks_partner.is_some()).then(|| {
            format!(
                "this proxy does not reach {}{half}. Start or reconnect {them}. For a proxy that is switched off or reaches \
                 no backend, run `homing proxy remove --force {each}`",
                names(self.unreached.iter())
            )
        })
    }

    /// One sentence for each kind of rejection, with its remedy.
    pub fn rejection_texts(&self) -> impl Iterator<Item = String> {
        let kinds = [
            (
                Rejection::RefusesUs,
                "refused this proxy: check its certificate, `homing proxy add`, and that no other process has its name",
            ),
            (
                Rejection::Unauthenticated,
                "cannot be authenticated: check the ring's secret or certificates on both sides",
            ),
            (
                Rejection::TooOld,
                "cannot join this ring with Homing 1.2 or earlier: upgrade to 1.4.0 first, or stop or remove the proxy",
            ),
        ];
        kinds.into_iter().filter_map(|(kind, words)| {
            let of_kind = self.rejections.iter().filter(|(_, found)| **found == kind);
            let names = names(of_kind.map(|(member, _)| member));
            (!names.is_empty()).then(|| format!("{names} {words}"))
        })
    }

    /// With fencing in a ring of names: the steps against unreached `voters` that are not among the `configured` proxies,
    /// as after a smaller installation on old disks. `None`: there are no such voters.
    ///
    /// This is only advice, since the configuration may also be older than the voters.
    pub fn stale_voters(
        &self,
        voters: &BTreeMap<MemberId, DnsName>,
        configured: &BTreeMap<MemberId, DnsName>,
    ) -> Option<String> {
        let stale = voters
            .iter()
            .filter(|(voter, _)| self.unreached.contains(voter) && !configured.contains_key(voter));
        let commands =
            Vec::from_iter(stale.map(|(_, name)| format!("homing proxy remove name:{name}")));
        if commands.is_empty() {
            return None;
        }
        Some(format!(
            "the setting proxies lacks {} of the {} voters, and logins need {}. If they are gone for good, run `{}`. \
             If no proxy serves, start all voters first",
            commands.len(),
            self.proxies,
            self.proxies / 2 + 1,
            commands.join(" && ")
        ))
    }

    fn log_line(&self) -> String {
        let reached = self.proxies.saturating_sub(self.unreached.len());
        let mut line = format!(
            "split ring: this proxy reaches {reached} of {} proxies",
            self.proxies
        );
        if !self.unreached.is_empty() {
            line += &format!(", not {}", names(self.unreached.iter()));
        }
        self.rejection_texts()
            .fold(line, |line, text| format!("{line}; {text}"))
    }
}

fn names<'a>(members: impl Iterator<Item = &'a MemberId>) -> String {
    let names = members.map(|member| member.to_string());
    Vec::from_iter(names).join(", ")
}

/// A line for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SplitNews {
    /// A split has begun, changed or lasted for long.
    Split(String),
    /// The split that was logged is over.
    Whole,
}

/// Decides which splits are logged.
#[derive(Debug, Default)]
pub struct SplitWatch {
    /// When the ring was last whole, or the last line was written.
    quiet_since: Option<Mono>,
    /// The split of the last line.
    logged: Option<Split>,
}

impl SplitWatch {
    /// Takes the present state. It should be called about once a second.
    pub fn look(&mut self, split: Split, now: Mono) -> Option<SplitNews> {
        if split.is_whole() {
            self.quiet_since = None;
            return self.logged.take().map(|_| SplitNews::Whole);
        }
        let pause = match self.logged.as_ref() == Some(&split) {
            true => REMINDER,
            false => LASTING,
        };
        if now.duration_since(*self.quiet_since.get_or_insert(now)) < pause {
            return None;
        }
        self.quiet_since = Some(now);
        Some(SplitNews::Split(self.logged.insert(split).log_line()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_is_logged_when_it_lasts_and_then_hourly_until_it_is_over() {
        let other = MemberId::new([10, 1, 0, 3].into(), 9090);
        let split = Split {
            proxies: 3,
            unreached: [other].into(),
            ..Split::default()
        };
        let mut watch = SplitWatch::default();
        let mut news = Vec::new();
        for second in 0..4000 {
            let is_split = second < 3 || (10..3900).contains(&second);
            let state = match is_split {
                true => split.clone(),
                false => Split::default(),
            };
            let found = watch.look(state, Mono(second * Mono::SECOND));
            news.extend(found.map(|found| (second, found)));
        }
        let line = "split ring: this proxy reaches 2 of 3 proxies, not 10.1.0.3:9090";
        let line = || SplitNews::Split(line.to_owned());
        assert_eq!(
            news,
            [(15, line()), (3615, line()), (3900, SplitNews::Whole)]
        );
    }
}
