//! The leases that this proxy has granted to others (docs/protocol/ring-extensions.md, fencing).
//!
//! Any two majorities share a proxy. So the proxies of one majority together know of every lease, unless one of
//! them has restarted.

use std::collections::BTreeMap;
use std::time::Duration;

use super::terms::{FENCED_AFTER, LEASE, fingerprint, predecessor_fingerprint};
use crate::Mono;
use homing_wire::ring::{
    Attendance, Fingerprint, MAX_IDLE_SECONDS, MemberId, Remark, RollCall, RollEntry,
};
use homing_wire::upgrade_state::{GrantedLease, GrantedLeases};

/// The leases whose holders may still write to a backend.
#[derive(Debug, Default)]
pub(crate) struct Grants {
    by_proxy: BTreeMap<Fingerprint, Grant>,
    /// Until then leases may last that the process before this one has granted.
    incomplete_until: Mono,
    /// The leases in this proxy's last roll call, including those that other proxies have granted.
    listed: Vec<(Fingerprint, Grant)>,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    /// When the proxy's last roll call has passed.
    last: Mono,
    /// When the last one has passed whose caller was ending sessions, or asked for no lease and so did not tell.
    last_ending: Option<Mono>,
    /// No roll call has passed. The process before this one may have granted a lease.
    is_presumed: bool,
}

impl Grant {
    /// The latest grant that another proxy may mean by a remark.
    fn of_remark(remark: Option<Remark>, now: Mono) -> Grant {
        match remark {
            Some(Remark::Idle(seconds)) => Grant {
                last: now - Duration::from_secs(seconds.into()),
                last_ending: None,
                is_presumed: false,
            },
            _ => Grant {
                last: now,
                last_ending: Some(now),
                is_presumed: false,
            },
        }
    }

    fn remark(self, now: Mono) -> Remark {
        if self.is_presumed {
            return Remark::Presumed;
        }
        let is_valid = |granted: Mono| now.duration_since(granted) < FENCED_AFTER;
        if self.last_ending.is_some_and(is_valid) {
            return Remark::Ending;
        }
        let seconds = now.duration_since(self.last).as_secs();
        Remark::Idle(
            u8::try_from(seconds).map_or(MAX_IDLE_SECONDS, |idle| idle.min(MAX_IDLE_SECONDS)),
        )
    }
}

impl Grants {
    /// The process before this one may have granted a lease to each of these proxies.
    pub fn presume(&mut self, proxies: impl Iterator<Item = Fingerprint>, now: Mono) {
        let grant = Grant {
            last: now,
            last_ending: None,
            is_presumed: true,
        };
        self.by_proxy.extend(proxies.map(|proxy| (proxy, grant)));
        self.incomplete_until = now + FENCED_AFTER;
    }

    /// As [`Grants::presume`], for a process that has granted leases itself meanwhile. Those count from now too, and keep
    /// what is known of their sessions.
    pub fn presume_others(&mut self, proxies: impl Iterator<Item = Fingerprint>, now: Mono) {
        let is_known =
            |grant: &Grant| !grant.is_presumed && now.duration_since(grant.last) < FENCED_AFTER;
        let is_unknown = |proxy: &Fingerprint| !self.by_proxy.get(proxy).is_some_and(is_known);
        let unknown: Vec<Fingerprint> = proxies.filter(is_unknown).collect();
        self.presume(unknown.into_iter(), now);
        for grant in self.by_proxy.values_mut() {
            grant.last = now;
        }
    }

    /// Lists an earlier process of a named proxy in a roll call. It may write to backends for the time of `wait`.
    pub fn list_predecessor(
        &self,
        proxy: MemberId,
        wait: Duration,
        call: &mut RollCall,
        now: Mono,
    ) {
        let of_name = self.by_proxy.get(&fingerprint(proxy));
        let grant = Grant {
            last: now + wait - FENCED_AFTER,
            last_ending: of_name.and_then(|grant| grant.last_ending),
            is_presumed: false,
        };
        list_lease(predecessor_fingerprint(proxy), grant.remark(now), call);
    }

    /// Forgets what [`Grants::presume`] has entered: the process before has said what it has granted.
    pub fn drop_presumed(&mut self) {
        self.by_proxy.retain(|_, grant| !grant.is_presumed);
        self.incomplete_until = Mono(0);
    }

    /// Returns the grants for the next process.
    pub fn save_for_upgrade(&self) -> GrantedLeases {
        let mut leases = Vec::new();
        for (proxy, grant) in &self.by_proxy {
            leases.push(GrantedLease {
                proxy: proxy.0,
                at: grant.last.0,
                ending_at: grant.last_ending.map(|at| at.0),
                is_presumed: grant.is_presumed,
            });
        }
        GrantedLeases {
            leases,
            incomplete_until: self.incomplete_until.0,
        }
    }

    /// Adds the grants of the process before to those of this one.
    pub fn restore(&mut self, granted: &GrantedLeases) {
        self.incomplete_until = self.incomplete_until.max(Mono(granted.incomplete_until));
        for lease in &granted.leases {
            let restored = Grant {
                last: Mono(lease.at),
                last_ending: lease.ending_at.map(Mono),
                is_presumed: lease.is_presumed,
            };
            let grant = self.by_proxy.entry(Fingerprint(lease.proxy));
            let grant = grant.or_insert(restored);
            grant.last = grant.last.max(restored.last);
            grant.last_ending = grant.last_ending.max(restored.last_ending);
            grant.is_presumed &= restored.is_presumed;
        }
    }

    /// Whether this process knows all leases that were granted in this proxy's name, and may still last.
    pub fn are_complete(&self, now: Mono) -> bool {
        self.incomplete_until <= now
    }

    /// This proxy passes on the roll call of another one, which may get a lease from it.
    pub fn grant(&mut self, call: &RollCall, now: Mono) {
        let caller = fingerprint(call.caller);
        let is_ending = call.flags.caller_is_ending || !call.flags.has_remarks;
        let before = self.by_proxy.get(&caller);
        let grant = Grant {
            last: now,
            last_ending: match is_ending {
                true => Some(now),
                false => before.and_then(|grant| grant.last_ending),
            },
            is_presumed: false,
        };
        self.by_proxy.insert(caller, grant);
    }

    /// A proxy that was counted as leased for ever has an ordinary lease from now on.
    pub fn limit(&mut self, proxy: MemberId, now: Mono) {
        let grant = Grant {
            last: now,
            last_ending: Some(now),
            is_presumed: false,
        };
        self.by_proxy.insert(fingerprint(proxy), grant);
    }

    /// A proxy has stopped serving, so its lease ends now.
    pub fn end(&mut self, proxy: MemberId, now: Mono) {
        if let Some(grant) = self.by_proxy.get_mut(&fingerprint(proxy)) {
            grant.last = grant.last.min(now - LEASE);
            grant.last_ending = grant.last_ending.map(|at| at.min(grant.last));
        }
    }

    /// A proxy has served until now, although its last grant may be long ago, as that of a half.
    pub fn has_served(&mut self, proxy: MemberId, now: Mono) {
        let ended = Grant {
            last: now - LEASE,
            last_ending: None,
            is_presumed: false,
        };
        let grant = self.by_proxy.entry(fingerprint(proxy)).or_insert(ended);
        grant.last = grant.last.max(ended.last);
    }

    /// Notes the leases in a roll call of ours that is home.
    pub fn note_listed(&mut self, call: &RollCall, now: Mono) {
        let entries = call.proxies.iter();
        let leased = entries.filter(|entry| entry.attendance == Attendance::Leased);
        let listed = leased.map(|entry| (entry.proxy, Grant::of_remark(entry.remark, now)));
        self.listed = listed.collect();
    }

    /// The other proxy of two has stopped, so this one is a majority. It takes over the leases that only the other one
    /// may have known, such as that of a third proxy which was just removed.
    pub fn inherit_listed(&mut self) {
        for (proxy, listed) in std::mem::take(&mut self.listed) {
            let grant = self.by_proxy.entry(proxy).or_insert(listed);
            grant.last = grant.last.max(listed.last);
        }
    }

    /// Enters this proxy in a roll call as `own`, and the holders of its grants that the line has not passed.
    pub fn sign(&mut self, call: &mut RollCall, own: RollEntry, now: Mono) {
        self.by_proxy
            .retain(|_, grant| now.duration_since(grant.last) < FENCED_AFTER);
        let is_own = |entry: &mut RollEntry| entry.proxy == own.proxy;
        for entry in call.proxies.extract_if(.., is_own) {
            call.flags.has_lasting_sessions |= may_have_lasting_sessions(own.remark, entry.remark);
        }
        call.proxies.push(own);
        for (&proxy, grant) in &self.by_proxy {
            list_lease(proxy, grant.remark(now), call);
        }
    }
}

/// Enters a proxy that may hold a lease in a roll call, unless it has signed.
fn list_lease(proxy: Fingerprint, remark: Remark, call: &mut RollCall) {
    let remark = Some(remark);
    let mut entries = call.proxies.iter_mut();
    match entries.find(|entry| entry.proxy == proxy) {
        None => call.proxies.push(RollEntry {
            proxy,
            attendance: Attendance::Leased,
            remark,
        }),
        Some(entry) if entry.attendance == Attendance::Leased => {
            entry.remark = more_cautious(entry.remark, remark);
        }
        Some(entry) => {
            call.flags.has_lasting_sessions |= may_have_lasting_sessions(entry.remark, remark);
        }
    }
}

/// A present proxy lists the sessions that it is ending. A new one cannot list those of the process before it.
fn may_have_lasting_sessions(own: Option<Remark>, of_grant: Option<Remark>) -> bool {
    own == Some(Remark::New) && of_grant == Some(Remark::Ending)
}

/// Of two remarks on an absent proxy, the one that lets it write for longer.
fn more_cautious(first: Option<Remark>, second: Option<Remark>) -> Option<Remark> {
    match first.zip(second) {
        Some((Remark::Idle(first), Remark::Idle(second))) => Some(Remark::Idle(first.min(second))),
        Some((Remark::Presumed, other) | (other, Remark::Presumed)) => Some(other),
        _ => Some(Remark::Ending),
    }
}
