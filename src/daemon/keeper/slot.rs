//! One listener in the keeper process: made, made again, told to the main process, and removed.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

use nix::errno::Errno;
use nix::sys::socket::{Shutdown, shutdown};

use super::messages::{DONE, encode_made, encode_problem, is_same, send};
use super::store::{self, Stored};
use crate::sockets::{BindClass, BindError, Bound, FIFO_GRACE, adopt, bind};
use crate::systemd;
use homing_settings::Listener;

/// One listener and what the main process knows of it.
pub(super) struct Slot {
    pub listener: Listener,
    bound: Option<Bound>,
    /// The listener's name with systemd, which keeps it for the next start.
    stored: Option<String>,
    news: Option<News>,
    /// The last problem told, so that it is not told every second.
    reported: Option<BindError>,
}

enum News {
    Made,
    Problem(BindError),
}

impl Slot {
    /// Takes its socket out of `kept`, if systemd has kept it.
    pub fn new(listener: Listener, kept: &mut Vec<Stored>) -> Self {
        let before = store::take(kept, &listener.place);
        let bound = before.and_then(|fd| adopt(&listener, fd).ok());
        Self {
            news: bound.is_some().then_some(News::Made),
            listener,
            bound,
            stored: None,
            reported: None,
        }
    }

    /// A listener that an upgrade adds. As at a start, it may have to wait for its directory.
    pub fn make(listener: Listener) -> Result<Self, BindError> {
        let mut slot = Slot::new(listener, &mut Vec::new());
        slot.tend();
        match slot.news.take() {
            Some(News::Problem(error)) if error.class != BindClass::Waiting => Err(error),
            _ => Ok(slot),
        }
    }

    /// `listener` for a new main process, which knows nothing of it yet. `before`: what is at its place.
    pub fn renewed(before: Option<Slot>, listener: Listener) -> Self {
        let mut slot = before.unwrap_or_else(|| Slot::new(listener.clone(), &mut Vec::new()));
        let old = std::mem::replace(&mut slot.listener, listener);
        let is_refused = |it: &Bound| it.change_access(&old, &slot.listener).is_err();
        if !is_same(&old, &slot.listener) && slot.bound.as_ref().is_some_and(is_refused) {
            // The old mode may admit more than the new one.
            slot.close();
        }
        (slot.news, slot.reported) = (slot.bound.is_some().then_some(News::Made), None);
        if slot.bound.is_none() {
            slot.tend();
        }
        slot
    }

    /// The listener's socket or FIFO, if that is made.
    pub fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.bound.as_ref().map(Bound::as_fd)
    }

    /// Removes the listener, which refuses connections from now on, in all processes. The result is for [`linger`].
    pub fn close(&mut self) -> Option<Bound> {
        let bound = self.bound.take()?;
        bound.unlink();
        // It fails for a FIFO, and for a socket that `homing leave` has shut.
        let _ = shutdown(bound.fd.as_raw_fd(), Shutdown::Both);
        self.stored.take().iter().for_each(|it| systemd::forget(it));
        Some(bound)
    }

    /// Makes the listener if it is not there (any more).
    pub fn tend(&mut self) {
        if self.bound.as_ref().is_some_and(Bound::in_place) {
            return;
        }
        match bind(&self.listener) {
            Ok(bound) => {
                if let Some(old) = self.stored.take() {
                    systemd::forget(&old);
                }
                self.bound = Some(bound);
                self.reported = None;
                self.news = Some(News::Made);
            }
            Err(error) => {
                if self.reported.as_ref() != Some(&error) {
                    self.news = Some(News::Problem(error));
                }
            }
        }
    }

    /// Tells what is new. Left for the next time if the main process does not take it now.
    fn tell(&mut self, index: usize, main: BorrowedFd<'_>) -> Result<(), Errno> {
        match (&self.news, &self.bound) {
            (Some(News::Made), Some(bound)) => {
                send(main, encode_made(index).as_bytes(), &[bound.as_fd()])?;
                self.stored = self.stored.take().or_else(|| store::keep(bound));
            }
            (Some(News::Problem(error)), _) => {
                send(main, encode_problem(index, error).as_bytes(), &[])?;
                self.reported = Some(error.clone());
            }
            _ => {}
        }
        self.news = None;
        Ok(())
    }
}

/// Tells all that is new. `first`: then says that each listener was tried, once.
pub(super) fn tell_all(
    main: BorrowedFd<'_>,
    slots: &mut [Slot],
    first: &mut bool,
) -> Result<(), Errno> {
    for (index, slot) in slots.iter_mut().enumerate() {
        slot.tell(index, main)?;
    }
    if *first {
        send(main, DONE.as_bytes(), &[])?;
        *first = false;
    }
    Ok(())
}

/// Removes all that was made, but for what systemd keeps.
pub(super) fn remove(slots: Vec<Slot>) {
    let ours = slots.into_iter().filter(|slot| slot.stored.is_none());
    let bounds: Vec<Bound> = ours.filter_map(|slot| slot.bound).collect();
    bounds.iter().for_each(Bound::unlink);
    linger(bounds);
}

/// Closes listeners whose names are gone. Sockets are closed at once, so that login processes are refused and need not
/// wait; FIFOs stay open for a moment.
pub(super) fn linger(mut unlinked: Vec<Bound>) {
    unlinked.retain(|bound| bound.place.is_fifo());
    if !unlinked.is_empty() {
        std::thread::sleep(FIFO_GRACE);
    }
}
