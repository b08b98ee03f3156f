//! The listeners from which one thread accepts.

use std::any::Any;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;

use homing_os::driver::Driver;

use crate::config::Served;

/// What each listener serves, by its number.
#[derive(Default)]
pub(super) struct ThreadListeners {
    served: BTreeMap<usize, Served>,
    /// Dropped when no listener is left, which tells their senders that this thread accepts nobody.
    waiters: Vec<Box<dyn Any + Send>>,
}

impl ThreadListeners {
    pub fn get(&self, number: usize) -> Option<&Served> {
        self.served.get(&number)
    }

    pub fn services(&self) -> impl Iterator<Item = &Served> {
        self.served.values()
    }

    /// Begins to accept from a socket.
    pub fn add(&mut self, number: usize, socket: OwnedFd, service: Served, io: &mut dyn Driver) {
        self.served.insert(number, service);
        io.listen(number, socket);
    }

    /// New clients of a listener get this service, if the thread still has that listener.
    pub fn set_service(&mut self, number: usize, service: Served) {
        if let Some(served) = self.served.get_mut(&number) {
            *served = service;
        }
    }

    /// Stops accepting from all. Each listener stays until the driver has confirmed that, since a client may still come.
    pub fn stop_all(&self, io: &mut dyn Driver) {
        for &number in self.served.keys() {
            io.unlisten(number);
        }
    }

    /// Stops accepting from all, and drops `waiter` when the driver has confirmed that.
    pub fn stop_all_and_drop(&mut self, waiter: impl Any + Send, io: &mut dyn Driver) {
        self.stop_all(io);
        if !self.served.is_empty() {
            self.waiters.push(Box::new(waiter));
        }
    }

    /// The driver accepts from this listener no longer.
    pub fn remove(&mut self, number: usize) {
        self.served.remove(&number);
        if self.served.is_empty() {
            self.waiters.clear();
        }
    }
}
