//! What a declaration in `config` expands to. The loader, its messages, reloads, the import and the settings reference
//! all work from these rows.

use crate::tier::placement_rules::{RuleScope, RuleSpec};
use homing_mail::Protocol;

pub use super::keys::{HEALTH_KEYS, LISTENER_KEYS, ListenerKey, TAG_KEYS};
use super::value::{InvalidValue, SettingType};
use crate::Config;
pub use crate::config::TABLE;
use crate::grammar::kinds::Kind::{self, AbsolutePath, Bool, List, Path, Size, Text, Time, Uint};
use crate::grammar::kinds::{self, show_size, show_time};

/// Makes [`Config`], `key` and [`TABLE`] from the declarations in `config`.
macro_rules! declare_settings {
    ($(
        $(#[doc = $text:literal])+
        $name:ident: $type:ty = $default:literal $(by $resolver:ident)?,
        $reload:ident $(, $method:ident($($argument:expr),*))*;
    )*) => {
        /// A complete, valid configuration. Each setting is the field of the same name.
        ///
        /// [`Config::default`] has every default, no backends and no listeners.
        #[derive(Clone, Debug)]
        pub struct Config {
            $($(#[doc = $text])+ pub $name: $type,)*
            /// The entry of `director_servers` that is this process; `None` without a ring.
            pub own_member: Option<SocketAddr>,
            /// The names of `director_servers`, which then has their ids. Empty in a ring of addresses.
            pub proxy_names: std::collections::BTreeMap<homing_wire::identity::MemberId, homing_wire::dns_name::DnsName>,
            /// The `srv:` items of `director_mail_servers`, whose other items may be none.
            pub backend_services: Vec<$crate::MailService>,
            /// The `[[listener]]` tables. None is opened under Dovecot's master: see [`Config::role`].
            pub listeners: Vec<Listener>,
            /// `None`: the proxy opens its `listeners`.
            pub under_master: Option<$crate::UnderMaster>,
            /// The host names among the `backends` of listeners.
            pub relays: Vec<$crate::ServerAddress>,
            /// How backends are checked; empty: they are not.
            pub health_checks: Vec<HealthCheck>,
            /// The file has no `[[health_check]]`, so the checks follow the mail listeners.
            pub has_usual_checks: bool,
            /// The file sets `lmtp_backend_timeout`, which then also limits the wait for the answers to a message.
            pub has_lmtp_backend_timeout: bool,
            /// The file sets `director_max_parallel_moves`, which then also limits the moves of users who wait.
            pub has_move_limit: bool,
            /// The file sets `auth_master_user_separator`, if only to nothing.
            pub has_master_user_separator: bool,
            /// The file does not set `state_path`. A start drops the default if it cannot be written.
            pub has_default_state_path: bool,
            /// The renamed settings that the file has under their older names.
            pub older_names: Vec<&'static str>,
            /// How many `[[listener]]` tables the file has. One table can make several of `listeners`.
            pub listener_tables: usize,
            /// This machine's own addresses when the file was read.
            pub own_networks: Vec<IpNet>,
            /// The file of `homing backend trust`, which need not exist. `None`: the settings come from no file.
            pub pin_file: Option<PathBuf>,
            /// The `[[tag]]` tables, each with another name.
            pub tags: Vec<TagSettings>,
        }

        /// The row of each setting, under the setting's name.
        #[allow(non_upper_case_globals)]
        pub mod key {
            use super::*;
            $(
                $(#[doc = $text])+
                pub const $name: &Spec = &Spec::new::<$type>(
                    stringify!($name),
                    $default,
                    Reload::$reload,
                    concat!($($text),+).trim_ascii_start(),
                    declare_settings!(@set $name $($resolver)?),
                    |config, spec| config.$name.show(spec),
                    |config| config.$name = Default::default(),
                )$(.$method($($argument),*))*;
            )*
        }

        /// Every setting, in the order of the reference.
        pub static TABLE: std::sync::LazyLock<Vec<Spec>> =
            std::sync::LazyLock::new(|| [$(key::$name),*].into_iter().flat_map(Spec::rows).collect());

        impl Config {
            /// Every default as it is written: paths are still relative to `base_dir`.
            pub(crate) fn unresolved() -> Config {
                let mut config = Config {
                    $($name: Default::default(),)*
                    own_member: None,
                    proxy_names: Default::default(),
                    backend_services: Vec::new(),
                    listeners: Vec::new(),
                    under_master: None,
                    relays: Vec::new(),
                    own_networks: Vec::new(),
                    pin_file: None,
                    health_checks: Vec::new(),
                    has_usual_checks: false,
                    has_lmtp_backend_timeout: false,
                    has_move_limit: false,
                    has_master_user_separator: false,
                    has_default_state_path: true,
                    older_names: Vec::new(),
                    listener_tables: 0,
                    tags: Vec::new(),
                };
                for spec in TABLE.iter().filter(|spec| !spec.default.is_empty()) {
                    spec.set(&mut config, spec.default).expect("defaults are valid");
                }
                config
            }

            /// Takes from `running` everything that a reload cannot change.
            pub(crate) fn keep_fixed(&mut self, running: &Config) {
                $(if Reload::$reload != Reload::Live {
                    self.$name.clone_from(&running.$name);
                })*
                self.has_default_state_path = running.has_default_state_path;
                self.own_member = running.own_member;
                self.proxy_names.clone_from(&running.proxy_names);
                self.backend_services.clone_from(&running.backend_services);
                self.listeners.clone_from(&running.listeners);
                self.under_master.clone_from(&running.under_master);
                self.relays.clone_from(&running.relays);
            }
        }
    };
    (@set $name:ident) => {
        |config, spec, text| $crate::schema::value::FromText::set(&mut config.$name, spec, text)
    };
    (@set $name:ident resolve) => {
        |_, spec, text| spec.check(text)
    };
}
pub(crate) use declare_settings;

impl Config {
    /// The name of a setting for messages: as the file spells it, or else as the manual does.
    pub fn written_name(&self, spec: &Spec) -> &'static str {
        if self.older_names.contains(&spec.name) {
            spec.name
        } else {
            spec.preferred_name
        }
    }
}

/// When a changed value takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reload {
    /// A change applies at the reload.
    Live,
    /// A change applies after a restart.
    Restart,
    /// Never in a running proxy: the ring decides, commands change it.
    RingDecides,
}

impl Reload {
    /// The reload rule's name in the settings reference.
    pub fn name(self) -> &'static str {
        match self {
            Reload::Live => "live",
            Reload::Restart => "restart",
            Reload::RingDecides => "the ring decides",
        }
    }
}

/// One setting.
#[derive(Clone, Copy)]
pub struct Spec {
    /// The setting's key in the file, under which it was first released.
    pub name: &'static str,
    /// The key that the manual uses. Most settings have only one.
    pub preferred_name: &'static str,
    /// The setting's type.
    pub kind: Kind,
    /// The setting's default, as it would be written; empty for none.
    pub default: &'static str,
    /// Least value, in seconds, bytes or as a number. Unused for texts.
    pub min: u64,
    /// Greatest value, as above.
    pub max: u64,
    /// What the setting governs.
    pub about: &'static str,
    reload: Reload,
    /// What is accepted, where the kind does not say enough. For a list: its items.
    accepted: Option<&'static str>,
    is_per_protocol: bool,
    /// A `[[tag]]` table may have the setting too.
    pub(crate) is_per_tag: bool,
    /// See [`Spec::placement_rule`].
    pub(crate) rule: Option<RuleSpec>,
    /// The protocol of a row that [`Spec::port_per_protocol`] has made.
    pub(crate) protocol: Option<Protocol>,
    set: Setter,
    show: fn(&Config, &Spec) -> String,
    /// Empties the field.
    clear: fn(&mut Config),
}

type Setter = fn(&mut Config, &Spec, &str) -> Result<(), InvalidValue>;

const U32: u64 = u32::MAX as u64;

impl Spec {
    /// A row with the kind and the whole range of the field's type.
    pub(crate) const fn new<T: SettingType>(
        name: &'static str,
        default: &'static str,
        reload: Reload,
        about: &'static str,
        set: Setter,
        show: fn(&Config, &Spec) -> String,
        clear: fn(&mut Config),
    ) -> Spec {
        Spec {
            name,
            preferred_name: name,
            kind: T::KIND,
            default,
            min: 0,
            max: T::MAX,
            about,
            reload,
            accepted: T::ACCEPTED,
            is_per_protocol: false,
            is_per_tag: false,
            rule: None,
            protocol: None,
            set,
            show,
            clear,
        }
    }

    /// Narrows the range. One that the field's type cannot hold does not compile.
    pub(crate) const fn range(self, min: u64, max: u64) -> Spec {
        assert!(min <= max && max <= self.max, "the range must fit the type");
        Spec { min, max, ..self }
    }

    pub(crate) const fn at_least(self, min: u64) -> Spec {
        let max = self.max;
        self.range(min, max)
    }

    /// Chooses another notation than the type's own, such as a size for a `u64`.
    pub(crate) const fn kind(self, kind: Kind) -> Spec {
        Spec { kind, ..self }
    }

    /// Gives the setting a better name. The declared one stays valid.
    pub(crate) const fn renamed(mut self, preferred_name: &'static str) -> Spec {
        self.preferred_name = preferred_name;
        self
    }

    pub(crate) const fn accepting(mut self, accepted: &'static str) -> Spec {
        self.accepted = Some(accepted);
        self
    }

    /// For a setting whose field alone does not say how it is written.
    pub(crate) const fn shown_by(self, show: fn(&Config, &Spec) -> String) -> Spec {
        Spec { show, ..self }
    }

    /// Declares one setting for each mail protocol, such as `imap_NAME`. Its default is the protocol's usual port.
    /// The protocol's title replaces `PROTOCOL` in the text.
    pub(crate) const fn port_per_protocol(mut self) -> Spec {
        self.is_per_protocol = true;
        self
    }

    /// Lets a `[[tag]]` table have another value. Code reads such a setting from [`Config::of_tag`].
    pub(crate) const fn per_tag(mut self) -> Spec {
        self.is_per_tag = true;
        self
    }

    /// Marks a setting that decides on which backend a user is. The ring compares it by `meaning`.
    pub(crate) const fn placement_rule(
        mut self,
        scope: RuleScope,
        meaning: fn(&Config) -> u32,
    ) -> Spec {
        self.rule = Some(RuleSpec { scope, meaning });
        self
    }

    /// Whether a proxy does not begin to serve with another value than a proxy that serves.
    pub fn is_placement_rule(&self) -> bool {
        self.rule.is_some()
    }

    /// The rows of [`TABLE`] for this declaration. It runs once, so the texts may leak.
    pub(crate) fn rows(&self) -> Vec<Spec> {
        let name = |protocol: Protocol| &*format!("{}_{}", protocol.name(), self.name).leak();
        let row = |protocol: Protocol| Spec {
            name: name(protocol),
            preferred_name: name(protocol),
            default: protocol.port().to_string().leak(),
            about: self.about.replace("PROTOCOL", protocol.title()).leak(),
            protocol: Some(protocol),
            ..*self
        };
        match self.is_per_protocol {
            true => Protocol::ALL.map(row).into(),
            false => vec![*self],
        }
    }

    /// When a change takes effect.
    pub fn reload(&self) -> Reload {
        self.reload
    }

    /// The setting's value in a configuration, as it would be written.
    pub fn show(&self, config: &Config) -> String {
        (self.show)(config, self)
    }

    /// Stores a value, or adds one item to a list. An error leaves `config` unchanged.
    pub(crate) fn set(&self, config: &mut Config, text: &str) -> Result<(), InvalidValue> {
        (self.set)(config, self, text)
    }

    /// Replaces a value, or a whole list, with items that [`Spec::set`] has accepted before.
    pub(crate) fn replace(&self, config: &mut Config, items: &[String]) {
        if self.kind == List {
            (self.clear)(config);
        }
        for item in items {
            self.set(config, item).expect("it was checked");
        }
    }

    /// Checks the notation and the range of a value. Any item of a list passes.
    pub(crate) fn check(&self, text: &str) -> Result<(), InvalidValue> {
        match self.kind {
            Time | Uint | Size => self.number(text).map(drop),
            Bool => Ok(kinds::yes(text).map(drop)?),
            Text | Path => Ok(kinds::plain(text)?),
            AbsolutePath => Ok(kinds::absolute(text)?),
            List => Ok(()),
        }
    }

    /// Reads seconds, bytes or a plain number, within the range.
    pub(crate) fn number(&self, text: &str) -> Result<u64, InvalidValue> {
        let number = match self.kind {
            Time => kinds::time(text)?.into(),
            Size => kinds::size(text)?,
            _ => kinds::uint(text, self.max)?,
        };
        match number {
            n if n < self.min => Err(format!("{} is too low", self.name).into()),
            n if n > self.max => Err(format!("{} is too high", self.name).into()),
            n => Ok(n),
        }
    }

    /// What is accepted, with the range.
    pub fn accepts(&self) -> String {
        let (mut notation, range) = (self.kind.accepts(), self.range_text());
        if self.min > 0 {
            notation = notation.trim_end_matches(", or 0");
        }
        match self.accepted {
            Some(items) if self.kind == List => format!("{items}; {notation}"),
            Some(accepted) => accepted.to_owned(),
            None if range.is_empty() => notation.to_owned(),
            None => format!("{notation}; {range}"),
        }
    }

    /// The setting's range in words, empty where there is none.
    pub fn range_text(&self) -> String {
        let show = |n: u64| match self.kind {
            Time => show_time(n),
            Size => show_size(n),
            _ => n.to_string(),
        };
        match (self.kind, self.min, self.max) {
            (Time | Uint | Size, 0, u64::MAX) | (Time | Uint, 0, U32) => String::new(),
            (Time | Uint | Size, min, U32 | u64::MAX) => format!("at least {}", show(min)),
            (Time | Uint | Size, min, max) => format!("{} to {}", show(min), show(max)),
            _ => String::new(),
        }
    }
}

/// The row for a name that was read from a file. Code names a setting by [`key`](crate::key).
pub fn find(name: &str) -> Option<&'static Spec> {
    TABLE
        .iter()
        .find(|spec| spec.name == name || spec.preferred_name == name)
}
