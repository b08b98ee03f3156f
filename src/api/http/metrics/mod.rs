//! Metrics that are computed from the lists of a proxy. Other metrics are declared where they are counted.
//!
//! | module | its metrics are about |
//! |---|---|
//! | [`backends`] | the state, weight and users of each backend |
//! | [`health`] | checks and decisions |
//! | [`logins`] | whether everybody can log in |
//! | [`ring`] | the ring and its connections |
//! | [`verdict`] | the verdict on the whole tier |

pub mod backends;
pub mod health;
pub mod logins;
pub mod ring;
pub mod verdict;
