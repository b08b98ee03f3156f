//! The targets of sessions and deliveries: their addresses, their TLS, and what to say if one does not answer at all.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;

use super::tickets::Tickets;
use super::transport::{Transport, tls_config};
use crate::error::Error;
use crate::plan::{MailProtocol, MailTarget, Plan, Security, Target};
use crate::tally::Failure;

/// One of the plan's targets, resolved.
pub(crate) struct Place<P = MailProtocol> {
    pub(crate) mail: MailTarget<P>,
    pub(crate) address: SocketAddr,
    /// The TLS configuration and the server name, for a target with TLS.
    tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
}

impl<P> Place<P> {
    /// Begins TLS on a connection to it.
    pub(crate) fn secure(&self, transport: &mut Transport) -> io::Result<()> {
        let (config, name) = self.tls.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        transport.secure(config, name)
    }
}

/// Resolves targets. They share one TLS configuration: rustls resumes only with the one that got the ticket.
pub(crate) fn places<'a, P: Clone + 'a>(
    plan: &Plan,
    targets: impl Iterator<Item = &'a MailTarget<P>>,
    tickets: Option<&Arc<Tickets>>,
) -> Result<Vec<Place<P>>, Error> {
    let config = plan.has_tls().then(|| tls_config(&plan.session, tickets));
    let config = config.transpose()?;
    let places = targets.map(|target| place(plan, target, config.as_ref()));
    let places = places.collect::<Result<Vec<_>, _>>()?;
    check_sources(&plan.sources, &places)?;
    Ok(places)
}

fn place<P: Clone>(
    plan: &Plan,
    mail: &MailTarget<P>,
    config: Option<&Arc<ClientConfig>>,
) -> Result<Place<P>, Error> {
    let wrong = |problem| Error::Plan {
        setting: "--target",
        problem,
        right: "a host that can be found, and a name that can be in a certificate",
    };
    let found = (mail.host.as_str(), mail.port).to_socket_addrs();
    let found = found.map_err(|error| wrong(format!("{}: {error}", mail.address())))?;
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
fn check_sources<P>(sources: &[IpAddr], places: &[Place<P>]) -> Result<(), Error> {
    for source in sources {
        let other = |place: &&Place<P>| place.address.is_ipv4() != source.is_ipv4();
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

/// The first login or delivery has failed: there is no use in going on.
pub(crate) fn never(target: &Target, failure: Failure, error: Option<io::Error>) -> Error {
    let address = target.address();
    match (failure, error) {
        (Failure::NotConnected, Some(source)) => Error::Connect { address, source },
        (_, error) => {
            let what = match target {
                Target::Delivery(_) => "answered no mail".to_owned(),
                _ => "ended the session before anybody was logged in".to_owned(),
            };
            Error::Handshake {
                address,
                problem: error.map_or(what.clone(), |error| format!("{what}: {error}")),
                hint: "is this the port of that protocol, with or without TLS, and its certificate \
                       trusted? A self-signed one needs --tls-ca or --tls-any",
            }
        }
    }
}
