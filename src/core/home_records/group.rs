//! The records of one group of names, packed. An entry takes its name and 16 bytes.

/// The bytes before the name of an entry: its stamp, the number of its tag, and the name's length.
const HEAD: usize = 12;

/// What a name has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub stamp: u64,
    /// The number of the tag.
    pub tag: u16,
}

/// Entries are never removed, so a change is made in place.
#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    bytes: Vec<u8>,
    /// Where each entry begins, in the order of the names.
    offsets: Vec<u32>,
    /// The sum of the hashes of all entries.
    pub sum: u64,
}

/// Grows by an eighth. Doubling would waste up to half of the memory.
fn make_room<T>(items: &mut Vec<T>, more: usize) {
    if items.capacity() - items.len() < more {
        items.reserve_exact(more + items.len() / 8);
    }
}

impl Group {
    pub fn get(&self, name: &[u8]) -> Option<Entry> {
        let index = self.search(name).ok()?;
        Some(self.at(self.offsets[index]).1)
    }

    /// The entries in the order of their names. With `last`: those behind that name.
    pub fn behind(&self, last: Option<&[u8]>) -> impl Iterator<Item = (&[u8], Entry)> + use<'_> {
        let first = last.map_or(0, |last| {
            self.search(last).map_or_else(|at| at, |at| at + 1)
        });
        self.offsets[first..].iter().map(|offset| self.at(*offset))
    }

    /// The name must have fewer than 65,536 bytes.
    pub fn set(&mut self, name: &[u8], entry: Entry) {
        let offset = match self.search(name) {
            Ok(index) => self.offsets[index] as usize,
            Err(index) => self.insert(index, name),
        };
        self.bytes[offset..offset + 8].copy_from_slice(&entry.stamp.to_le_bytes());
        self.bytes[offset + 8..offset + 10].copy_from_slice(&entry.tag.to_le_bytes());
    }

    /// The bytes that it has allocated.
    pub fn memory(&self) -> usize {
        size_of::<Group>() + self.bytes.capacity() + self.offsets.capacity() * size_of::<u32>()
    }

    fn insert(&mut self, index: usize, name: &[u8]) -> usize {
        let offset = self.bytes.len();
        make_room(&mut self.bytes, HEAD + name.len());
        make_room(&mut self.offsets, 1);
        self.bytes.resize(offset + HEAD - 2, 0);
        self.bytes
            .extend_from_slice(&(name.len() as u16).to_le_bytes());
        self.bytes.extend_from_slice(name);
        self.offsets.insert(index, offset as u32);
        offset
    }

    fn search(&self, name: &[u8]) -> Result<usize, usize> {
        self.offsets
            .binary_search_by(|offset| self.name_at(*offset as usize).cmp(name))
    }

    fn name_at(&self, offset: usize) -> &[u8] {
        let length = u16::from_le_bytes([self.bytes[offset + 10], self.bytes[offset + 11]]);
        &self.bytes[offset + HEAD..offset + HEAD + usize::from(length)]
    }

    fn at(&self, offset: u32) -> (&[u8], Entry) {
        let offset = offset as usize;
        let head = &self.bytes[offset..offset + HEAD];
        let entry = Entry {
            stamp: u64::from_le_bytes(std::array::from_fn(|at| head[at])),
            tag: u16::from_le_bytes([head[8], head[9]]),
        };
        (self.name_at(offset), entry)
    }
}
