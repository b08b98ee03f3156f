//! The configuration that all threads read.

use std::sync::Arc;

use arc_swap::{ArcSwap, Cache, Guard};

use super::Config;

/// A handle on the configuration in force. All clones see the same value, and a reload replaces it whole.
#[derive(Clone, Debug, Default)]
pub struct SharedConfig(Arc<ArcSwap<Config>>);

/// One thread's view of a [`SharedConfig`]. A load costs about a nanosecond while no reload has come.
pub type ConfigCache = Cache<Arc<ArcSwap<Config>>, Arc<Config>>;

impl SharedConfig {
    /// Shares `config`.
    pub fn new(config: Config) -> SharedConfig {
        SharedConfig(Arc::new(ArcSwap::from_pointee(config)))
    }

    /// The configuration in force, for a short read. Takes no lock.
    // This crate is built without optimisation, and each login calls this several times.
    #[inline]
    pub fn load(&self) -> Guard<Arc<Config>> {
        self.0.load()
    }

    /// The configuration in force, to keep. A reload does not change the returned value.
    pub fn current(&self) -> Arc<Config> {
        self.0.load_full()
    }

    /// A view for a hot path.
    pub fn cache(&self) -> ConfigCache {
        Cache::new(Arc::clone(&self.0))
    }

    /// Puts `config` in force for all threads.
    pub fn store(&self, config: impl Into<Arc<Config>>) {
        self.0.store(config.into());
    }
}
