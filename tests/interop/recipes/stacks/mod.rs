//! The pages of `docs/stacks`, before Dovecot and Postfix with the settings that each page rests on.
//!
//! | module | what it has |
//! |---|---|
//! | `homes` | mailcow and ISPConfig: each server knows only its own users |
//! | `ispconfig_export` | the script that writes the map and the aliases |
//! | `mailu` | an auth server decides, and Dovecot accepts any password |
//! | `rig` | what all need |

mod homes;
mod ispconfig_export;
mod mailu;
mod rig;
