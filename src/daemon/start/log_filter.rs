//! Decides which events are logged, by a filter that a reload replaces.
//!
//! `tracing_subscriber`'s own layer for that takes a lock at each event, which all threads would share.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_log::AsLog;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::Context;

/// Clones share their filter.
#[derive(Clone, Debug)]
pub(super) struct LogFilter(Arc<ArcSwap<Targets>>);

impl LogFilter {
    pub fn new(targets: Targets) -> LogFilter {
        LogFilter(Arc::new(ArcSwap::from_pointee(targets)))
    }

    pub fn set(&self, targets: Targets) {
        self.0.store(Arc::new(targets));
        // Each place that logs remembers its last answer.
        tracing::callsite::rebuild_interest_cache();
        // Libraries such as rustls log through the crate `log`, which has a level of its own.
        tracing_log::log::set_max_level(LevelFilter::current().as_log());
    }
}

impl<S: Subscriber> Layer<S> for LogFilter {
    fn register_callsite(&self, event: &'static Metadata<'static>) -> Interest {
        Layer::<S>::register_callsite(&**self.0.load(), event)
    }

    fn enabled(&self, event: &Metadata<'_>, context: Context<'_, S>) -> bool {
        Layer::<S>::enabled(&**self.0.load(), event, context)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Layer::<S>::max_level_hint(&**self.0.load())
    }
}

#[test]
fn a_new_filter_applies_to_places_that_have_logged_before() {
    use tracing_subscriber::layer::SubscriberExt;

    let only = |level| Targets::new().with_default(level);
    let filter = LogFilter::new(only(LevelFilter::INFO));
    let _default =
        tracing::subscriber::set_default(tracing_subscriber::registry().with(filter.clone()));
    let levels = [LevelFilter::INFO, LevelFilter::DEBUG, LevelFilter::WARN];
    let logged = levels.map(|level| {
        filter.set(only(level));
        tracing::enabled!(tracing::Level::DEBUG)
    });
    assert_eq!(logged, [false, true, false]);
}
