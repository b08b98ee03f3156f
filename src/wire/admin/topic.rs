//! What a row of HOMING-LOGINS is about.
//!
//! The released row has no field for that, so fixed phrases in its text mark the topic. Writers take the phrases from
//! here. Clients of other releases rely on them, so they must not change.

/// The subject of an objection or of a warning about the tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// A certificate for mail clients or for the ring.
    Certificate,
    /// The fence command, or proxies that serve without a lease.
    Fencing,
    /// A backend that greets no new client.
    FullBackend,
    /// Suspensions, user maps and home records.
    Homes,
    /// The addresses of named backends.
    Locators,
    /// User names with and without a domain.
    Spellings,
    /// Proxies that this one does not reach, or that do not count it.
    Split,
    /// A tag with a standby.
    Standby,
    /// The files of `state_path`.
    State,
    /// This proxy cannot connect to a backend, or has left.
    ThisProxy,
}

/// Declares the phrases. A row has the method of `str` that finds its phrase in a text, and the topic that it marks.
macro_rules! phrases {
    ($($topic:ident $finds:ident $name:ident = $phrase:literal;)*) => {
        $(
            #[doc = concat!("Marks [`Topic::", stringify!($topic), "`], by `", stringify!($finds), "`.")]
            pub const $name: &str = $phrase;
        )*

        impl Topic {
            /// The topic that a text is marked with, if any.
            pub fn of(text: &str) -> Option<Topic> {
                $(if text.$finds($name) {
                    return Some(Topic::$topic);
                })*
                (text.starts_with("backend ") && text.contains(NOT_ACCEPTING)).then_some(Topic::FullBackend)
            }
        }

        #[test]
        fn no_phrase_hides_another() {
            $(assert_eq!(Topic::of($name), Some(Topic::$topic));)*
            assert_eq!(Topic::of("backend 10.0.0.1 is not accepting"), Some(Topic::FullBackend));
            assert_eq!(Topic::of("Partly: backend 10.0.0.1 is not accepting"), None);
        }
    };
}

phrases! {
    Certificate starts_with CERTIFICATE = "certificate ";
    Fencing starts_with UNFENCED = "the users of backend";
    Fencing starts_with NO_FENCE_COMMAND = "health_fence_command is missing at";
    Fencing starts_with PROMISE_VOID = "the promise of fencing is void";
    Homes starts_with HOMES_FIXED = "homes cannot change: ";
    Homes starts_with MAPS_DIFFER = "user maps differ: ";
    Homes starts_with HOMES_UNKNOWN = "homes are unknown: ";
    Homes starts_with UNCOMPARED_RECORDS =
        "home records may be outdated: this proxy has not reached all others since its start, and they may have \
         later ones. Start the missing proxies, or remove them from the ring";
    Homes starts_with MAP_REFUSED = "the old user map is in force";
    Locators starts_with LOCATORS = "named backends: ";
    Spellings starts_with TWO_SPELLINGS = "user names have two spellings";
    Standby starts_with STANDBY = "standby: ";
    State starts_with STATE_UNSAVED = "the state cannot be saved";
    ThisProxy starts_with THIS_PROXY = "this proxy";
    Split starts_with EXCLUDED = "a majority refuses this director, and it serves no clients";
    Split starts_with NO_VOTE = "no lease is possible";
    Split contains HEARD = " directors heard: ";
    Split ends_with REFUSES =
        "refused this director: check its certificate, `homing ring add`, and that no other process has its name";
    Split ends_with UNAUTHENTICATED =
        "cannot be authenticated: check the ring's secret or certificates on both sides";
}

/// Marks [`Topic::FullBackend`], behind `backend` and its address.
pub const NOT_ACCEPTING: &str = "is not accepting";
/// Marks [`Topic::Homes`], as the command that tells more.
pub const SUSPENSIONS: &str = "homing suspend";

impl super::LoginsRow {
    /// The topic that the row is marked with, if any.
    pub fn topic(&self) -> Option<Topic> {
        match self.look.as_str() {
            SUSPENSIONS => Some(Topic::Homes),
            _ => Topic::of(&self.text),
        }
    }
}
