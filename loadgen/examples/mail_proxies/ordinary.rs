//! An ordinary load: one request at a time and at a fixed rate, so that each request wakes its proxy alone.
//!
//! In each period every proxy gets one request, in a random order. So a noisy machine slows all of them alike.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use ahash::RandomState;
use hdrhistogram::Histogram;
use rustls::ClientConfig;

use super::clients::Clients;

/// Significant digits of a latency.
const DIGITS: u8 = 3;

/// The latencies of one proxy's requests, in microseconds.
#[derive(Debug, serde::Serialize)]
pub struct Latency {
    p50: f64,
    p99: f64,
}

/// The clients of several proxies.
pub struct OrdinaryLoad {
    proxies: Vec<Clients>,
}

impl OrdinaryLoad {
    pub fn new(addresses: &[SocketAddr], tls: Option<&Arc<ClientConfig>>) -> io::Result<Self> {
        let proxies = addresses.iter().map(|&to| {
            let mut clients = Clients::new(to, tls.cloned())?;
            clients.acknowledges_at_once = tls.is_some();
            Ok(clients)
        });
        Ok(OrdinaryLoad {
            proxies: proxies.collect::<io::Result<_>>()?,
        })
    }

    /// Logs in until each proxy has this many sessions.
    pub fn sessions(&mut self, count: usize) -> io::Result<()> {
        let mut proxies = self.proxies.iter_mut();
        proxies.try_for_each(|clients| clients.sessions(count))
    }

    /// Makes `count` requests at each proxy, `rate` of them a second. `request` gets the number of the request.
    ///
    /// A late request delays the next ones, which then catch up. The caller must compare the duration with the rate.
    pub fn run(
        &mut self,
        count: usize,
        rate: usize,
        request: impl Fn(&mut Clients, usize) -> io::Result<()>,
    ) -> io::Result<Vec<Latency>> {
        let empty = Histogram::<u64>::new(DIGITS).map_err(io::Error::other)?;
        let mut latencies = vec![empty; self.proxies.len()];
        let mut order = Vec::from_iter(0..self.proxies.len());
        let gap = Duration::from_secs(1).div_f64((rate * order.len()).max(1) as f64);
        let random = RandomState::new();
        let mut due = Instant::now();
        for number in 0..count {
            order.sort_by_key(|&proxy| random.hash_one((number, proxy)));
            for &proxy in &order {
                due += gap;
                thread::sleep(due.saturating_duration_since(Instant::now()));
                let began = Instant::now();
                request(&mut self.proxies[proxy], number)?;
                let nanos = began.elapsed().as_nanos() as u64;
                latencies[proxy].record(nanos).map_err(io::Error::other)?;
            }
        }
        let summary = |histogram: &Histogram<u64>| {
            let micros = |quantile| histogram.value_at_quantile(quantile) as f64 / 1000.0;
            Latency {
                p50: micros(0.5),
                p99: micros(0.99),
            }
        };
        Ok(latencies.iter().map(summary).collect())
    }
}
