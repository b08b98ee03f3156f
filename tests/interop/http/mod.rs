//! The HTTP interface of a running proxy, on an address and on a path. They need root and what `tests/setup.sh`
//! installs (promtool, chromium, chromedriver); without it they fail.
//!
//! | module | what it does |
//! |---|---|
//! | `routes` | takes its routes from `/api/openapi.json`. Each is asked without a token, with a wrong one, with one that may only read, and with five megabytes of body. Every answer must fit its schema |
//! | `requests` | bans, `leave` and `join`, beside the same requests on the admin socket |
//! | `release` | version and commit, in each place that names them |
//! | `slow` | clients that send a byte now and then, on every route, or read nothing |
//! | `live` | moves those metrics in a ring that stay at zero while all is well |
//! | `metrics` | gives metrics, the dashboard's queries and alert rules to promtool. `alerts/` has a tier that is well, and for each alert the trouble that sets it off |
//! | `page` | clicks through the dashboard in chromium, and fails when its console complains |
//! | `present` | a support agent and an operator in chromium, while users, backends and the proxy change |
//! | `proxies` | all views of proxies without Dovecot: figures under IMAP load, the first line after each fault, `/readyz` |
//! | `on_call` | the questions of an administrator on call, at three proxies before real Dovecots: by a command, and in chromium |
//! | `verdict` | outages of a real tier: each view of the verdict agrees with clients that count their own failures |
//! | `orders`, `counts` | commands are carried out and logged; what they say of sessions |
//! | `health`, `logins` | each view of the backends' health; the first line in the situations of a night |
//! | `tls`, `handed` | TLS on the address; listeners that systemd has made |
//! | `stage`, `browser`, `schema` | rigs: a proxy with HTTP, chromium, and a check of documents against their schema |
//! | `access` | uses the keyboard alone, measures the contrast of each text, and asks for the names that a screen reader says |

mod access;
mod browser;
mod counts;
mod handed;
mod health;
mod live;
pub mod logins;
mod metrics;
mod on_call;
mod orders;
mod page;
mod present;
mod proxies;
mod release;
mod requests;
mod routes;
mod schema;
mod slow;
mod stage;
mod tls;
mod verdict;
