//! The targets of mail sessions: their addresses, their TLS, and what to say if one does not answer at all.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;

use super::tickets::Tickets;
use super::transport::tls_config;
use crate::error::Error;
use crate::plan::{MailTarget, Plan, Security, Target};
use crate::tally::Failure;

/// One of the plan's targets, resolved.
pub(super) struct Place {
    pub(super) mail: MailTarget,
    pub(super) address: SocketAddr,
    /// The TLS configuration and the server name, for a target with TLS.
    pub(super) tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
}

/// All targets. They share one TLS configuration: rustls resumes only with the one that got the ticket.
pub(super) fn places(plan: &Plan, tickets: &Arc<Tickets>) -> Result<Vec<Place>, Error> {
    let config = plan.has_tls().then(|| tls_config(&plan.session, tickets));
    let config = config.transpose()?;
    let targets = plan.targets.iter();
    let places = targets.map(|target| place(plan, target, config.as_ref()));
    let places = places.collect::<Result<Vec<_>, _>>()?;
    check_sources(&plan.sources, &places)?;
    Ok(places)
}

fn place(plan: &Plan, target: &Target, config: Option<&Arc<ClientConfig>>) -> Result<Place, Error> {
    let wrong = |problem| Error::Plan {
        setting: "--target",
        problem,
        right: "a host that can be found, and a name that can be in a certificate",
    };
    let Target::Mail(mail) = target else {
        return Err(wrong(format!("{} is not a mail target", target.kind())));
    };
    let found = (mail.host.as_str(), mail.port).to_socket_addrs();
    let found = found.map_err(|error| wrong(format!("{}: {error}", target.address())))?;
    let address = found.into_iter().next();
    let address = address.ok_or_else(|| wrong(format!("{} has no address", mail.host)))?;
    let tls = if mail.security == Security::Plain {
        None
    } else {
        let name = plan.session.tls_name.as_ref().unwrap_or(&mail.host);
        let name = ServerName::try_from(name.clone());
        let name = name.map_err(|error| wrong(format!("{}: {error}", mail.host)))?;
        config.map(|config| (Arc::clone(config), name))
    };
    Ok(Place {
        mail: mail.clone(),
        address,
        tls,
    })
}

/// Whether sessions can come from these addresses.
fn check_sources(sources: &[IpAddr], places: &[Place]) -> Result<(), Error> {
    for source in sources {
        let other = |place: &&Place| place.address.is_ipv4() != source.is_ipv4();
        let problem = match places.iter().find(other) {
            Some(place) => format!("{source} cannot reach {}", place.address),
            None => match UdpSocket::bind((*source, 0)) {
                Ok(_) => continue,
                Err(error) => format!("{source}: {error}"),
            },
        };
        return Err(Error::Plan {
            setting: "--source",
            problem,
            right: "addresses that an interface of this machine has, of the targets' kind",
        });
    }
    Ok(())
}

/// The first login failed: there is no use in going on.
pub(super) fn never(target: &Target, failure: Failure, error: Option<io::Error>) -> Error {
    let address = target.address();
    match (failure, error) {
        (Failure::NotConnected, Some(source)) => Error::Connect { address, source },
        (_, error) => {
            let what = "ended the session before anybody was logged in".to_owned();
            Error::Handshake {
                address,
                problem: error.map_or(what.clone(), |error| format!("{what}: {error}")),
                hint: "is this the port of that protocol, with or without TLS, and its certificate \
                       trusted? A self-signed one needs --tls-ca or --tls-any",
            }
        }
    }
}
