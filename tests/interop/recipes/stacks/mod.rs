//! The pages of `docs/stacks`, before Dovecot and Postfix with the settings that each page rests on.
//!
//! | module | what it has |
//! |---|---|
//! | `homes` | mailcow and ISPConfig: each server knows only its own users |
//! | `mailu` | an auth server decides, and Dovecot accepts any password |
//! | `rig` | what both need |

mod homes;
mod mailu;
mod rig;
