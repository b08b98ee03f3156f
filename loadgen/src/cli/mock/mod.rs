//! Mock backends: IMAP servers that accept any password but `wrong-…`, and the auth server that nginx asks.
//!
//! | module | what it is |
//! |---|---|
//! | `listen` | addresses, and what is offered at them |
//! | `server`, `peer` | the event loop, and one connection |
//! | `dialogue` | what is answered |
//! | `tls` | the certificate |
//! | `control` | faults on command, and the status |

mod control;
mod dialogue;
mod listen;
mod peer;
mod server;
mod tls;

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use clap::Args;
use loadgen::Error;

use crate::options::seconds;
use control::ControlSocket;
pub(super) use control::{ControlArgs, control};
use listen::Listen;
use peer::Delays;
use server::Server;
use tls::TlsArgs;

#[derive(Args)]
pub(super) struct MockArgs {
    /// Where to listen, such as imap:10.2.0.11:143 or imap:10.2.1.1-10.2.1.200:143. Each address is one backend. Can be
    /// repeated. Other kinds: imaps and imap-starttls, with TLS; imap-terse, which answers a login without
    /// capabilities; nginx-auth, which sends nginx to the backends of kind imap.
    #[arg(long, required = true, value_name = "KIND:ADDRESS:PORT")]
    listen: Vec<Listen>,
    /// Take the commands of mock-control at this Unix socket, and count users who are on two backends at once.
    #[arg(long, value_name = "PATH")]
    control: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsArgs,
    /// Delay each TLS handshake by this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 0.0)]
    tls_delay: f64,
    /// Delay each greeting by this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 0.0)]
    greeting_delay: f64,
    /// Delay the answer to each login by this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 0.0)]
    login_delay: f64,
}

/// Prints `ready` when all backends listen, and serves until `stop` is set.
pub(super) fn serve(arguments: &MockArgs, stop: &AtomicBool) -> Result<(), Error> {
    let delays = Delays {
        tls: seconds("--tls-delay", arguments.tls_delay)?,
        greeting: seconds("--greeting-delay", arguments.greeting_delay)?,
        login: seconds("--login-delay", arguments.login_delay)?,
    };
    let tls = arguments.tls.config()?;
    loadgen::allow_all_descriptors()?;
    let control = arguments
        .control
        .as_deref()
        .map(ControlSocket::bind)
        .transpose()?;
    let mut server = Server::new(&arguments.listen, delays, tls, control)?;
    crate::print(&"ready");
    server.run(stop)
}
