//! How the options of commands are read: times, networks, rates.

use std::num::NonZeroU32;

use ipnet::IpNet;

use homing_core::ring::MAX_RATE;
use homing_settings::kinds;
use homing_wire::admin;

/// The NETWORK of a command line.
pub(super) fn network(text: &str) -> Result<IpNet, String> {
    admin::network(text)
        .ok_or_else(|| "an address or a network is needed, as 192.0.2.0/24".to_owned())
}

/// The `--for` of a command line: seconds, or a time with its unit.
pub(super) fn seconds(text: &str) -> Result<u32, String> {
    let needed = "a time is needed, as \"1 hour\"; a number alone is seconds";
    if let Ok(seconds @ 1..) = text.parse() {
        return Ok(seconds);
    }
    match kinds::time(text) {
        Ok(seconds) if seconds > 0 => Ok(seconds),
        _ => Err(needed.to_owned()),
    }
}

/// The time of a ban. fail2ban says -1 for one that does not end by itself: here it lasts a hundred years.
pub(super) fn ban_seconds(text: &str) -> Result<u32, String> {
    match text.trim() {
        "-1" => Ok(100 * 365 * 24 * 60 * 60),
        text => seconds(text),
    }
}

/// The `--by` of a command line: a local time, as seconds from now.
pub(super) fn seconds_until(text: &str) -> Result<u64, String> {
    let time = jiff::civil::Time::strptime("%H:%M", text);
    let time = time.map_err(|_| "a time of day is needed, from 00:00 to 23:59".to_owned())?;
    until(&jiff::Zoned::now(), time).map_err(|error| error.to_string())
}

fn until(now: &jiff::Zoned, time: jiff::civil::Time) -> Result<u64, jiff::Error> {
    let mut then = now.with().time(time).build()?;
    if then <= *now {
        then = now.tomorrow()?.with().time(time).build()?;
    }
    Ok(now.duration_until(&then).unsigned_abs().as_secs())
}

/// The `--rate` of a command line.
pub(super) fn rate(text: &str) -> Result<NonZeroU32, String> {
    let rate = text
        .parse()
        .ok()
        .filter(|rate: &NonZeroU32| rate.get() <= MAX_RATE);
    rate.ok_or_else(|| format!("a number of users a second is needed, from 1 to {MAX_RATE}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_day_is_today_or_tomorrow() {
        let now: jiff::Zoned = "2026-03-28T11:30:00+01:00[+01:00]".parse().unwrap();
        let at = |hour, minute| until(&now, jiff::civil::time(hour, minute, 0, 0)).unwrap();
        assert_eq!(
            [at(12, 0), at(11, 30), at(0, 30)],
            [1800, 86_400, 13 * 3600]
        );
        assert!(seconds_until("24:00").is_err() && seconds_until("noon").is_err());
    }
}
