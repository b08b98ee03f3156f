//! The path of each inotify watch, in little memory.

use std::path::Path;
use std::rc::Rc;

use nix::sys::inotify::WatchDescriptor;

/// Sorted by descriptor. The kernel counts those up, so a new watch is appended. A removed one leaves a gap, until the
/// hourly search makes a new table.
#[derive(Default)]
pub(super) struct Watches(Vec<Watch>);

struct Watch {
    descriptor: WatchDescriptor,
    /// `None`: the watch is removed.
    name: Option<Rc<Path>>,
    /// The watch is on the folder that holds `name`.
    is_of_parent: bool,
}

impl Watch {
    fn path(&self) -> Option<&Path> {
        let name = self.name.as_deref()?;
        if self.is_of_parent {
            name.parent()
        } else {
            Some(name)
        }
    }
}

impl Watches {
    pub fn descriptors(&self) -> Vec<WatchDescriptor> {
        let present = self.0.iter().filter(|watch| watch.name.is_some());
        present.map(|watch| watch.descriptor).collect()
    }

    pub fn path(&self, descriptor: WatchDescriptor) -> Option<&Path> {
        self.0[self.search(descriptor).ok()?].path()
    }

    pub fn insert(&mut self, descriptor: WatchDescriptor, path: Rc<Path>) {
        let watch = Watch {
            descriptor,
            name: Some(path),
            is_of_parent: false,
        };
        match self.search(descriptor) {
            Ok(index) => self.0[index] = watch,
            Err(index) => self.0.insert(index, watch),
        }
    }

    /// Returns whether there was such a watch.
    pub fn remove(&mut self, descriptor: WatchDescriptor) -> bool {
        self.search(descriptor)
            .is_ok_and(|index| self.0[index].name.take().is_some())
    }

    /// Frees the path of the newest watch if that is the folder of `file`, whose path contains it.
    pub fn share_path(&mut self, file: &Rc<Path>) {
        if let Some(newest) = self.0.last_mut()
            && newest
                .path()
                .is_some_and(|path| Some(path) == file.parent())
        {
            newest.name = Some(Rc::clone(file));
            newest.is_of_parent = true;
        }
    }

    fn search(&self, descriptor: WatchDescriptor) -> Result<usize, usize> {
        self.0
            .binary_search_by_key(&descriptor, |watch| watch.descriptor)
    }
}
