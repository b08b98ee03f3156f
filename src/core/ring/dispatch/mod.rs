//! Which part of the ring handles what, and in which order the parts run. All of it is methods of [`super::Ring`].
//!
//! | module | what it is about |
//! |---|---|
//! | `settle` | the end of every input, ticks and deadlines |
//! | `voters` | what follows when the voters of a ring of names change |
//! | `membership` | proxies that are added, removed or stopped |
//! | `changes` | what follows when the mesh changes, the ring is synced, or a roll call is home |
//! | `lines` | lines of other proxies |
//! | `handshake` | the lines of a handshake |
//! | `commands` | operators' commands |
//! | `graceful` | those that wait for quiet sessions |
//! | `planned` | moves of one user that wait |
//! | `departures` | moves that wait until the old backend has closed the connections |
//! | `pace` | what this proxy says of the pace of planned moves |

mod changes;
mod commands;
mod departures;
mod graceful;
mod handshake;
mod lines;
mod membership;
mod pace;
mod planned;
mod settle;
mod voters;
