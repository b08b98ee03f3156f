//! The keeper's side of a change of listeners. New ones are made first, where a failure changes nothing. The others change
//! at the commit.
//!
//! Anyone who has become the main process's user can ask for a change. So the configuration file must confirm each
//! difference, and it counts only if root alone can change it.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use nix::poll::PollFlags;

use super::files::Files;
use super::messages::{COMMIT, DONE, decode_listeners, encode_problem, is_same, receive, send};
use super::slot::{self, Slot};
use super::{LISTENER_LIMIT, is_packet_socket};
use crate::sockets::{BindClass, BindError, access_obstacle, obstacle_beside};
use homing_os::io::wait;
use homing_settings::{self as settings, Listener, place_text};

/// How long the new process may take to discard what was said to the old one. It needs microseconds.
const DISCARD_MS: u16 = 5_000;

/// A change that is ready for its commit. What was made for it is removed if it is dropped before.
pub(super) struct PendingChange {
    /// The socket to the process that has asked. Its end without a commit withdraws the change.
    socket: OwnedFd,
    wanted: Vec<Listener>,
    added: Vec<Slot>,
}

impl PendingChange {
    /// Makes the listeners of `list` that `slots` lack, and answers at `socket`. `None`: the change is refused.
    pub fn prepare(list: &str, socket: OwnedFd, slots: &[Slot], files: &Files) -> Option<Self> {
        if !is_packet_socket(socket.as_fd()) {
            return None;
        }
        let mut change = PendingChange {
            socket,
            wanted: decode_listeners(list).ok().filter(|it| is_valid(it))?,
            added: Vec::new(),
        };
        let made = confirm(&change.wanted, slots, files).and_then(|()| change.make(slots));
        if let Err(error) = &made {
            send(change.as_fd(), encode_problem(0, error).as_bytes(), &[]).ok()?;
        }
        send(change.as_fd(), DONE.as_bytes(), &[]).ok()?;
        made.is_ok().then_some(change)
    }

    fn make(&mut self, slots: &[Slot]) -> Result<(), BindError> {
        for listener in &self.wanted {
            let in_the_way = |it: &&Slot| it.listener.place.collides_with(&listener.place);
            let in_the_way: Vec<&Slot> = slots.iter().filter(in_the_way).collect();
            let obstacle = match in_the_way[..] {
                [] => {
                    self.added.push(Slot::make(listener.clone())?);
                    None
                }
                [slot] if is_same(&slot.listener, listener) => None,
                [slot] if slot.listener.place == listener.place => access_obstacle(listener),
                // Those that go have its port or its path. It is made when they are gone.
                _ => {
                    let leaving = in_the_way.iter().filter_map(|it| it.descriptor());
                    obstacle_beside(listener, &leaving.collect::<Vec<_>>())
                }
            };
            obstacle.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Ends the change once its socket is readable: the process commits, or is gone. After a commit `slots` are the new
    /// list, in its order.
    pub fn conclude(mut self, slots: &mut Vec<Slot>) {
        if !receive(self.as_fd()).is_ok_and(|(word, _)| word == COMMIT.as_bytes()) {
            return;
        }
        let is_leaving = |slot: &mut Slot| !has_place(&self.wanted, &slot.listener);
        let leaving: Vec<Slot> = slots.extract_if(.., is_leaving).collect();
        let closed = leaving.into_iter().filter_map(|mut it| it.close());
        let closed: Vec<_> = closed.collect();
        let mut staying = std::mem::take(slots);
        staying.append(&mut self.added);
        for listener in std::mem::take(&mut self.wanted) {
            let at = staying
                .iter()
                .position(|it| it.listener.place == listener.place);
            slots.push(Slot::renewed(
                at.map(|at| staying.swap_remove(at)),
                listener,
            ));
        }
        // What cannot be sent here goes to the main socket later.
        if slot::tell_all(self.as_fd(), slots, &mut true).is_ok() {
            // Until it hangs up, all at the main socket has the numbers of the old list.
            let _ = wait(&self.socket, PollFlags::POLLIN, DISCARD_MS);
        }
        slot::linger(closed);
    }
}

impl AsFd for PendingChange {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Drop for PendingChange {
    fn drop(&mut self) {
        slot::linger(self.added.iter_mut().filter_map(Slot::close).collect());
    }
}

/// Whether a configuration could have this list.
fn is_valid(list: &[Listener]) -> bool {
    let is_alone = |(at, one): (usize, &Listener)| {
        let mut earlier = list[..at].iter();
        !earlier.any(|it| it.place.collides_with(&one.place))
    };
    list.len() <= LISTENER_LIMIT && list.iter().enumerate().all(is_alone)
}

fn has_place(list: &[Listener], listener: &Listener) -> bool {
    list.iter().any(|it| it.place == listener.place)
}

/// Checks each difference between `slots` and `wanted` against the configuration file. Another order is no difference.
fn confirm(wanted: &[Listener], slots: &[Slot], files: &Files) -> Result<(), BindError> {
    let present = || slots.iter().map(|it| &it.listener);
    let is_new = |new: &&Listener| !present().any(|it| is_same(it, new));
    let new: Vec<&Listener> = wanted.iter().filter(is_new).collect();
    let gone: Vec<&Listener> = present().filter(|it| !has_place(wanted, it)).collect();
    let Some(&first) = new.first().or(gone.first()) else {
        return Ok(());
    };
    let refusal = |listener: &Listener, why: &str| BindError {
        class: BindClass::Config,
        sentence: format!(
            "cannot change the listener {}: {why}",
            place_text(&listener.place).escape_debug()
        ),
    };
    let Some(file) = files.trusted_settings() else {
        let why = "the keeper process reads the configuration file only if root alone can change it and the \
                   directories above it, and its path has no symbolic link: correct that, or restart Homing";
        return Err(refusal(first, why));
    };
    let why = "the keeper process does not find this change in the configuration file: upgrade again if the file \
               was just edited. Otherwise the keeper is too old for it: restart Homing";
    let configured = settings::listeners(file).ok_or_else(|| refusal(first, why))?;
    let is_unknown = |new: &&Listener| !configured.iter().any(|it| is_same(it, new));
    let mut unconfirmed = new.into_iter().filter(is_unknown);
    let still_there = || gone.into_iter().find(|it| has_place(&configured, it));
    let listener = unconfirmed.next().or_else(still_there);
    listener.map_or(Ok(()), |listener| Err(refusal(listener, why)))
}
