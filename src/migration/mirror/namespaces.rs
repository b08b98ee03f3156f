//! Which folders of an IMAP server go into which namespace of the target. imapc fills one namespace at a time.

use std::collections::BTreeMap;

use super::{Mirror, further_namespaces};
use crate::CopyError;
use crate::account::{ClientView, DoveadmView};
use crate::inventory::INBOX;

/// The options of dsync for each namespace of the target that gets folders. Between two Dovecots there are none.
#[derive(Default)]
pub(super) struct NamespaceOptions {
    /// The options for the namespace of the INBOX.
    pub main: Vec<String>,
    /// Each further prefix, with its options.
    further: Vec<(String, Vec<String>)>,
}

impl NamespaceOptions {
    /// Maps the source's prefix to the target's, and leaves the folders of other users out.
    pub fn for_imapc(
        [source, target]: &[ClientView<'_>; 2],
        by_doveadm: &DoveadmView<'_>,
    ) -> Result<NamespaceOptions, CopyError> {
        let main = source.namespaces.main();
        let naming = source.namespaces.naming();
        let list_prefix = |root: &str| vec!["-p".to_owned(), format!("imapc_list_prefix={root}")];
        let mut all = NamespaceOptions {
            main: list_prefix(main.prefix.trim_end_matches(main.separator)),
            further: Vec::new(),
        };
        let others = source
            .namespaces
            .all()
            .iter()
            .filter(|other| !other.is_personal);
        let mut left_out = Vec::from_iter(
            others.map(|other| other.prefix.trim_end_matches(other.separator).to_owned()),
        );

        let at_target = |root: String| {
            (
                naming.decoded(root.strip_prefix(&main.prefix).unwrap_or(&root)),
                root,
            )
        };
        let roots = BTreeMap::from_iter(source.top_levels()?.into_iter().map(at_target));
        let names = roots
            .keys()
            .map(String::as_str)
            .filter(|name| *name != INBOX && !name.contains(['/', '.']));
        for (name, prefix) in further_namespaces(by_doveadm, names)? {
            let root = roots[name].clone();
            // With `*/` a setting wins over that of a namespace.
            let options = [
                "-n",
                &prefix,
                "-p",
                "*/mail_driver=imapc",
                "-p",
                "*/mail_path=",
            ]
            .map(str::to_owned);
            all.further
                .push((prefix, [list_prefix(&root), options.into()].concat()));
            left_out.push(root);
        }

        let mut patterns = source.account.request.exclude.clone();
        for root in left_out
            .iter()
            .filter(|root| !root.is_empty() && root.starts_with(&main.prefix))
        {
            let root = naming.decoded(root);
            patterns.extend([format!("{root}{}*", main.separator), root]);
        }
        for pattern in patterns {
            all.main.extend([
                "-x".to_owned(),
                naming.translate(&pattern, &target.namespaces.naming()),
            ]);
        }
        Ok(all)
    }
}

impl Mirror<'_> {
    /// Mirrors each folder that such a namespace has, and then adds the new ones. A mirror of the whole would try to
    /// delete the namespace's root.
    pub(super) fn run_further_namespaces(&self, exclusions: &[&str]) -> Result<(), CopyError> {
        for (prefix, options) in &self.namespaces.further {
            let copy = self.target.folders()?;
            let inside = copy
                .folders()
                .iter()
                .filter(|folder| folder.name.starts_with(prefix));
            for guid in inside.filter_map(|folder| folder.guid.as_deref()) {
                self.repeat(&["backup", "-f", "-g", guid], options)?;
            }
            self.repeat(&[&["sync", "-1"], exclusions].concat(), options)?;
        }
        Ok(())
    }
}
