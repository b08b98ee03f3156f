//! The HTTP interface without I/O: who may do what, what there is to ask for, and how it is told.
//!
//! | module | what it is about |
//! |---|---|
//! | [`tokens`] | the file of bearer tokens, and whose a token is |
//! | [`rate`] | how often one peer may ask |
//! | [`routes`] | how a route is described |
//! | [`openapi`] | the description of the JSON interface |
//! | [`problem`] | what is answered instead of a document |
//! | `arguments` | the path, query and body of a request |
//! | [`addresses`] | backends and proxies that a request names |
//! | [`paging`] | lists that come in parts |
//! | [`documents`] | the documents that only this interface has |
//! | [`logins`] | the documents about logins |
//! | [`metrics`] | the metrics that are computed from documents |
//! | [`events`] | the last things that happened, a bounded number |
//! | [`backend_events`] | changes of backends as events |
//! | [`ring_record`] | what the ring did, in numbers and events |
//! | [`history`] | logins and latencies of the last minutes |
//! | [`page`] | the dashboard |
//!
//! Pure, as `core` is. The listener, TLS and the conversation with the proxy are
//! in `homing_admin::http_io`.

pub mod addresses;
mod arguments;
pub mod backend_events;
pub mod documents;
pub mod events;
pub mod history;
pub mod logins;
pub mod metrics;
pub mod openapi;
pub mod page;
pub mod paging;
pub mod problem;
pub mod rate;
pub mod ring_record;
pub mod routes;
pub mod tokens;

pub use arguments::Arguments;
pub use documents::Document;
pub use problem::Problem;
