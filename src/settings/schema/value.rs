//! The types that a setting can have: how each is read from a file, and shown.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use homing_mail::Protocol;
use ipnet::IpNet;

use super::table::Spec;
use crate::grammar::kinds::{self, Kind, show_size, show_time};
use crate::grammar::written;
use crate::listening::listener;
use crate::proxy::mail_auth::MailAuth;
use crate::tier::user_map::UserMapSource;
use crate::{ConfiguredBackend, FlushUri};

/// Why the text of a value is refused.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub(crate) struct InvalidValue {
    pub what: String,
    /// Advice that fits better than [`Spec::accepts`].
    pub accepted: Option<&'static str>,
}

impl<T: Into<String>> From<T> for InvalidValue {
    fn from(what: T) -> InvalidValue {
        let (what, accepted) = (what.into(), None);
        InvalidValue { what, accepted }
    }
}

/// The type of a field of [`Config`](crate::Config).
pub(crate) trait SettingType {
    const KIND: Kind = Kind::Text;
    /// The greatest number that the type holds.
    const MAX: u64 = u64::MAX;
    /// What is accepted, where the kind does not say enough.
    const ACCEPTED: Option<&'static str> = None;

    /// The value as it would be written.
    fn show(&self, spec: &Spec) -> String;
}

/// A type whose value follows from its own text. Settings of other types are declared `by resolve`.
pub(crate) trait FromText: Sized {
    /// Replaces the value, or adds one item to a list.
    fn set(&mut self, spec: &Spec, text: &str) -> Result<(), InvalidValue>;
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl SettingType for $type {
            const KIND: Kind = Kind::Uint;
            const MAX: u64 = <$type>::MAX as u64;

            fn show(&self, spec: &Spec) -> String {
                match spec.kind {
                    Kind::Time => show_time(*self as u64),
                    Kind::Size => show_size(*self as u64),
                    _ => self.to_string(),
                }
            }
        }

        impl FromText for $type {
            fn set(&mut self, spec: &Spec, text: &str) -> Result<(), InvalidValue> {
                // `Spec::range` keeps the range within the type.
                spec.number(text).map(|number| *self = number as $type)
            }
        }
    )*};
}
numbers!(u16, u32, u64, usize);

/// A port for each protocol of [`Protocol::ALL`].
pub(crate) type ProtocolPorts = [u16; Protocol::ALL.len()];

fn protocol_index(spec: &Spec) -> usize {
    spec.protocol.expect("declared with port_per_protocol") as usize
}

impl SettingType for ProtocolPorts {
    const KIND: Kind = u16::KIND;
    const MAX: u64 = <u16 as SettingType>::MAX;

    fn show(&self, spec: &Spec) -> String {
        self[protocol_index(spec)].show(spec)
    }
}

impl FromText for ProtocolPorts {
    fn set(&mut self, spec: &Spec, text: &str) -> Result<(), InvalidValue> {
        self[protocol_index(spec)].set(spec, text)
    }
}

/// Declares an enum whose variants a file names by a word, in any case. The first variant is its `Default`.
macro_rules! choice {
    ($(#[$doc:meta])* $type:ident, $accepted:literal { $($(#[$about:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type {
            $($(#[$about])* $variant,)*
        }

        impl $type {
            /// Every value, with its name in a file.
            pub const ALL: &[($type, &str)] = &[$(($type::$variant, $name)),*];

            /// The value's name in a file.
            pub fn name(self) -> &'static str {
                Self::ALL[self as usize].1
            }
        }

        impl Default for $type {
            fn default() -> $type {
                Self::ALL[0].0
            }
        }

        impl value::SettingType for $type {
            const ACCEPTED: Option<&'static str> = Some($accepted);

            fn show(&self, _: &table::Spec) -> String {
                self.name().to_owned()
            }
        }

        impl value::FromText for $type {
            fn set(&mut self, spec: &table::Spec, text: &str) -> Result<(), value::InvalidValue> {
                spec.check(text)?;
                let found = Self::ALL.iter().find(|(_, name)| name.eq_ignore_ascii_case(text));
                *self = found.ok_or_else(|| format!("Unknown value '{text}'"))?.0;
                Ok(())
            }
        }
    };
}
pub(crate) use choice;

/// Types that are shown by an expression, whatever the kind.
macro_rules! shown {
    ($($type:ty: $kind:ident $(, $accepted:literal)? => |$value:pat_param| $text:expr;)*) => {$(
        impl SettingType for $type {
            const KIND: Kind = Kind::$kind;
            $(const ACCEPTED: Option<&'static str> = Some($accepted);)?

            fn show(&self, _: &Spec) -> String {
                let $value = self;
                $text
            }
        }
    )*};
}

shown! {
    bool: Bool => |yes| if *yes { "yes" } else { "no" }.to_owned();
    Duration: Time => |time| show_time(time.as_secs());
    String: Text => |text| text.clone();
    PathBuf: Path => |path| path.display().to_string();
    MailAuth: Text => |auth| auth.to_string();
    Option<String>: Text => |text| text.clone().unwrap_or_default();
    Option<PathBuf>: AbsolutePath => |path| joined(path, |it| it.display());
    Option<usize>: Uint => |number| number.unwrap_or(0).to_string();
    Option<u8>: Text => |byte| joined(byte, |it| char::from(*it));
    Option<FlushUri>: Text => |uri| joined(uri, written::flush_uri);
    Option<UserMapSource>: Text => |source| joined(source, |it| it);
    Vec<PathBuf>: List => |paths| joined(paths, |it| it.display());
    Vec<IpAddr>: List => |addresses| joined(addresses, |it| it);
    Vec<SocketAddr>: List => |addresses| joined(addresses, |it| it);
    Vec<ConfiguredBackend>: List => |servers| joined(servers, written::configured_backend);
    Vec<IpNet>: List, "networks, as 10.0.0.0/8" => |networks| joined(networks, |it| it);
    // An older name of a setting has no value of its own.
    (): Text => |()| String::new();
}

fn joined<I: IntoIterator, S: ToString>(items: I, show: impl Fn(I::Item) -> S) -> String {
    let items = items.into_iter().map(|item| show(item).to_string());
    items.collect::<Vec<_>>().join(" ")
}

impl FromText for bool {
    fn set(&mut self, _: &Spec, text: &str) -> Result<(), InvalidValue> {
        Ok(kinds::yes(text).map(|yes| *self = yes)?)
    }
}

impl FromText for Duration {
    fn set(&mut self, spec: &Spec, text: &str) -> Result<(), InvalidValue> {
        spec.number(text).map(|it| *self = Duration::from_secs(it))
    }
}

macro_rules! texts {
    ($($type:ty),*) => {$(
        impl FromText for $type {
            fn set(&mut self, spec: &Spec, text: &str) -> Result<(), InvalidValue> {
                spec.check(text).map(|()| *self = text.into())
            }
        }
    )*};
}
texts!(String, PathBuf);

/// An empty text and the number 0 mean `None`.
impl<T: FromText + Default + PartialEq> FromText for Option<T> {
    fn set(&mut self, spec: &Spec, text: &str) -> Result<(), InvalidValue> {
        let mut value = T::default();
        value.set(spec, text)?;
        *self = (value != T::default()).then_some(value);
        Ok(())
    }
}

impl FromText for Vec<PathBuf> {
    fn set(&mut self, _: &Spec, text: &str) -> Result<(), InvalidValue> {
        self.push(text.into());
        Ok(())
    }
}

impl FromText for Vec<IpNet> {
    fn set(&mut self, _: &Spec, text: &str) -> Result<(), InvalidValue> {
        let accepted = Self::ACCEPTED;
        self.push(listener::network(text).map_err(|it| InvalidValue { accepted, ..it })?);
        Ok(())
    }
}
