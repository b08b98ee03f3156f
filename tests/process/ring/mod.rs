//! Proxies that share their state.

pub mod backend_list;
pub mod evacuation;
pub mod fencing_steps;
pub mod leave;
pub mod peer;
pub mod placement;
pub mod queries;
pub mod removal;
pub mod rules;
pub mod sick_proxy;
pub mod standstill;
pub mod two_proxies;
pub mod two_sites;
