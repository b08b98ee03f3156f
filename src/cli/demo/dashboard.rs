//! The HTTP listener that one proxy has with `--serve`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use super::directory::{Directory, new_secret, write_private};
use super::error::DemoError;
use super::port::ReservedPort;
use super::proxy::quoted;

/// Where the dashboard is, and the token that opens it.
pub(super) struct Dashboard {
    ip: IpAddr,
    port: ReservedPort,
    token: String,
    token_file: PathBuf,
}

impl Dashboard {
    /// Reserves a port, and writes the file with a new token. The token may only read.
    pub(super) fn prepare(ip: IpAddr, directory: &Directory) -> Result<Dashboard, DemoError> {
        let token = new_secret();
        let token_file = directory.path().join("tokens");
        write_private(&token_file, &format!("demo read {token}\n"))?;
        Ok(Dashboard {
            ip,
            port: ReservedPort::at(&[ip])?,
            token,
            token_file,
        })
    }

    pub(super) fn address(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port.number())
    }

    pub(super) fn token(&self) -> &str {
        &self.token
    }

    /// Lines for a configuration file, above its tables.
    pub(super) fn settings(&self) -> String {
        format!("http_tokens = {}\n", quoted(&self.token_file))
    }

    /// The `[[listener]]` table.
    pub(super) fn listener(&self) -> String {
        let address = self.address();
        format!(
            r#"
[[listener]]
type = "http"
address = "{address}"
allow = ["127.0.0.0/8"]
"#
        )
    }
}
