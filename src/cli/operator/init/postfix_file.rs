//! The lines by which Postfix delivers through the proxies (docs/guides/delivery.md).

use std::net::IpAddr;

use super::site::{LMTP_PORT, Site, joined};

/// Each line is an argument for `postconf`. The site's domains are not among them: that line would replace its list.
pub(super) fn settings(site: &Site) -> String {
    let destinations = site.proxies.iter().map(|proxy| match proxy {
        IpAddr::V4(_) => format!("[{proxy}]:{LMTP_PORT}"),
        IpAddr::V6(_) => format!("[ipv6:{proxy}]:{LMTP_PORT}"),
    });
    format!(
        "virtual_transport = lmtp:inet:{}\n\
         lmtp_connect_timeout = 10s\n\
         lmtp_lhlo_timeout = 30s\n\
         lmtp_destination_concurrency_limit = 80\n\
         lmtp_line_length_limit = 0\n",
        joined(destinations, ", ")
    )
}
