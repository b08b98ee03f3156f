//! The tier as one system: what all proxies say to one question, joined into one document.
//!
//! | module | what it is about |
//! |---|---|
//! | `proxy_report` | what one proxy says about itself and its traffic |
//! | `report` | the sum of these |
//! | `stop` | whether the other proxies can do without one |
//! | `events` | the events of all proxies |
//! | `settings` | their configurations, and where they differ |
//! | `trace` | the dialogues of one user |

mod events;
mod proxy_report;
mod report;
mod settings;
mod stop;
#[cfg(test)]
mod tests;
mod trace;

pub use events::{ListTierEvents, TierEvent, TierEvents};
pub use proxy_report::{CertificateRow, LoginTime, ProxyReport, ProxyState};
pub use report::{
    BackendSummary, Consumer, ProtocolSummary, ProxySummary, ShowTier, SilentProxy, TierReport,
    TrafficRates, TrafficSummary,
};
pub use settings::{ListTierSettings, SettingInForce, TierSetting, TierSettings};
pub use trace::{
    ProxyTrace, ReadTrace, StartTrace, TierTraceLine, TraceQuery, TraceReport, TraceStarted,
};
