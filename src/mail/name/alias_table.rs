//! The aliases in two blocks of memory. Their size is known beforehand, and the system gets them back whole.

use crate::growth::reserve_sparingly;

/// One line of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Alias<'t> {
    pub line: usize,
    pub name: &'t [u8],
    pub target: &'t [u8],
}

/// Where an alias is in [`AliasTable::text`]. Its target follows its name.
#[derive(Clone, Copy, Debug)]
struct Span {
    start: usize,
    name_length: u32,
    target_length: u32,
    line: usize,
}

impl Span {
    fn read(self, text: &[u8]) -> Alias<'_> {
        let (name, rest) = text[self.start..].split_at(self.name_length as usize);
        Alias {
            line: self.line,
            name,
            target: &rest[..self.target_length as usize],
        }
    }
}

/// Filled by [`AliasTable::push`], and searchable after [`AliasTable::sort`].
#[derive(Clone, Debug, Default)]
pub(super) struct AliasTable {
    text: Vec<u8>,
    spans: Vec<Span>,
}

impl AliasTable {
    /// Bytes for each alias, beside its name and its target.
    pub const OVERHEAD: usize = size_of::<Span>();

    pub fn with_capacity(aliases: usize, bytes: usize) -> AliasTable {
        AliasTable {
            text: Vec::with_capacity(bytes),
            spans: Vec::with_capacity(aliases),
        }
    }

    pub fn push(&mut self, Alias { line, name, target }: Alias<'_>) {
        self.spans.push(Span {
            start: self.text.len(),
            name_length: name.len() as u32,
            target_length: target.len() as u32,
            line,
        });
        reserve_sparingly(&mut self.text, name.len() + target.len());
        self.text.extend_from_slice(name);
        self.text.extend_from_slice(target);
    }

    /// Keeps the first line of each name. `on_repeat` gets that one, and each later one.
    pub fn sort(&mut self, mut on_repeat: impl FnMut(Alias<'_>, Alias<'_>)) {
        let text = &self.text;
        self.spans
            .sort_unstable_by_key(|span| (span.read(text).name, span.line));
        self.spans.dedup_by(|later, first| {
            let [first, later] = [first.read(text), later.read(text)];
            let is_repeated = first.name == later.name;
            if is_repeated {
                on_repeat(first, later);
            }
            is_repeated
        });
        self.text.shrink_to_fit();
        self.spans.shrink_to_fit();
    }

    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        let found = self
            .spans
            .binary_search_by_key(&name, |span| span.read(&self.text).name);
        Some(self.spans[found.ok()?].read(&self.text).target)
    }

    /// In the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = Alias<'_>> {
        self.spans.iter().map(|span| span.read(&self.text))
    }

    /// Each name with its target, in the order of the names.
    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.iter().map(|alias| (alias.name, alias.target))
    }

    pub fn len(&self) -> usize {
        self.spans.len()
    }

    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }
}

/// The order of the lines does not count.
impl PartialEq for AliasTable {
    fn eq(&self, other: &AliasTable) -> bool {
        self.pairs().eq(other.pairs())
    }
}

impl Eq for AliasTable {}
