//! Hashes the names of mailboxes. The steps of one login ask for the same name in a row, so the last hash is kept.

use std::sync::Arc;

use homing_core::UserHash;
use homing_core::user_hash::Template;

#[derive(Default)]
pub(super) struct UserHasher {
    /// The last hash, and the template that has made it of `mailbox`.
    last: Option<(Arc<Template>, UserHash)>,
    mailbox: Vec<u8>,
    scratch: Vec<u8>,
}

impl UserHasher {
    pub fn hash(&mut self, template: &Arc<Template>, mailbox: &[u8]) -> UserHash {
        let last = self.last.as_mut();
        let last = last.filter(|(made_by, _)| Arc::ptr_eq(made_by, template));
        if let Some((_, hash)) = &last
            && self.mailbox == mailbox
        {
            return *hash;
        }
        let hash = template.hash(mailbox, &mut self.scratch);
        mailbox.clone_into(&mut self.mailbox);
        match last {
            // All threads share the template's reference count.
            Some(last) => last.1 = hash,
            None => self.last = Some((Arc::clone(template), hash)),
        }
        hash
    }
}

#[test]
fn another_name_or_template_gets_its_own_hash() {
    let templates = ["%u", "%d"].map(|it| Arc::new(Template::parse(it, &|_| None).unwrap()));
    let mut hasher = UserHasher::default();
    for (template, name) in [(0, "a@b"), (0, "a@b"), (0, "c@d"), (1, "c@d"), (0, "c@d")] {
        let (template, name) = (&templates[template], name.as_bytes());
        let expected = template.hash(name, &mut Vec::new());
        assert_eq!(hasher.hash(template, name), expected);
    }
}
