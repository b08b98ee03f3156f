//! How the options of commands are read: times, rates and backends.

use std::num::NonZeroU32;

use homing_core::ring::MAX_RATE;
use homing_settings::kinds;
use homing_wire::identity::BackendId;
use homing_wire::name_text::prefixed_name;

/// A text names no backend.
#[derive(Debug, thiserror::Error)]
#[error("an IP address, a named backend's full name, or name:HOST is needed")]
pub(crate) struct InvalidBackend;

/// The `--backend` of a command line. Nothing is looked up, so a single label needs the prefix: it may be a mistake.
pub(crate) fn backend(text: &str) -> Result<BackendId, InvalidBackend> {
    let name = prefixed_name(text).or_else(|| text.contains('.').then(|| text.parse()));
    match name {
        Some(Ok(name)) => Ok(BackendId::of_name(&name)),
        _ => text.parse().map_err(|_| InvalidBackend),
    }
}

/// A duration is 0, too long, or no time.
#[derive(Debug, thiserror::Error)]
#[error("a time is needed, as \"1 hour\", from 1 second to 7101 weeks; a number alone is seconds")]
pub(crate) struct InvalidDuration;

/// Why a time of day is refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TimeOfDayError {
    #[error("a time of day is needed, from 00:00 to 23:59")]
    Syntax,
    #[error(transparent)]
    Calendar(#[from] jiff::Error),
}

/// The `--for` of a command line: seconds, or a time with its unit.
pub(crate) fn seconds(text: &str) -> Result<NonZeroU32, InvalidDuration> {
    let with_unit = || NonZeroU32::new(kinds::time(text).ok()?);
    let seconds = text.parse().ok().or_else(with_unit);
    seconds.ok_or(InvalidDuration)
}

/// The time of a ban. fail2ban says -1 for one that does not end by itself: here it lasts a hundred years.
pub(crate) fn ban_seconds(text: &str) -> Result<u32, InvalidDuration> {
    match text.trim() {
        "-1" => Ok(100 * 365 * 24 * 60 * 60),
        text => seconds(text).map(u32::from),
    }
}

/// The `--by` of a command line: a local time, as seconds from now, rounded up to 1.
pub(crate) fn seconds_until(text: &str) -> Result<NonZeroU32, TimeOfDayError> {
    let time = jiff::civil::Time::strptime("%H:%M", text);
    let time = time.map_err(|_| TimeOfDayError::Syntax)?;
    let seconds = u32::try_from(until(&jiff::ZonedDateTime::now(), time)?).unwrap_or(u32::MAX);
    Ok(NonZeroU32::new(seconds).unwrap_or(NonZeroU32::MIN))
}

fn until(now: &jiff::ZonedDateTime, time: jiff::civil::Time) -> Result<u64, jiff::Error> {
    let mut then = now.with().time(time).build()?;
    if then <= *now {
        then = now.tomorrow()?.with().time(time).build()?;
    }
    Ok(now.duration_until(&then).unsigned_abs().as_secs())
}

/// A text is neither an age nor a local time.
#[derive(Debug, thiserror::Error)]
#[error("an age is needed, as 2h, or a local time, as 03:15 or \"2026-03-28 03:15\"")]
pub(crate) struct InvalidMoment;

/// The `--since` of a command line, in seconds since 1970. A time of day is the last one that has passed.
pub(crate) fn past_moment(text: &str) -> Result<u64, InvalidMoment> {
    let moment = moment_before(&jiff::ZonedDateTime::now(), text).map_err(|_| InvalidMoment)?;
    Ok(u64::try_from(moment).unwrap_or(0))
}

fn moment_before(now: &jiff::ZonedDateTime, text: &str) -> Result<i64, jiff::Error> {
    if let Ok(age) = seconds(text) {
        return Ok(now.timestamp().as_second() - i64::from(age.get()));
    }
    if let Ok(with_offset) = text.parse::<jiff::Timestamp>() {
        return Ok(with_offset.as_second());
    }
    if let Ok(local) = text.parse::<jiff::civil::DateTime>() {
        return Ok(now.time_zone().to_timestamp(local)?.as_second());
    }
    let time = jiff::civil::Time::strptime("%H:%M", text).or_else(|_| text.parse())?;
    let day = if time <= now.time() {
        now.clone()
    } else {
        now.yesterday()?
    };
    Ok(day.with().time(time).build()?.timestamp().as_second())
}

/// A number of users is 0, too large, or no number.
#[derive(Debug, thiserror::Error)]
#[error("a number of {0} is needed, from 1 to {1}")]
pub(crate) struct BadUserCount(&'static str, u32);

/// The `--rate` of a command line.
pub(crate) fn rate(text: &str) -> Result<NonZeroU32, BadUserCount> {
    let rate = text
        .parse()
        .ok()
        .filter(|it: &NonZeroU32| it.get() <= MAX_RATE);
    rate.ok_or(BadUserCount("users a second", MAX_RATE))
}

/// The `--max-parallel` of a command line.
pub(crate) fn parallel(text: &str) -> Result<NonZeroU32, BadUserCount> {
    text.parse().map_err(|_| BadUserCount("users", u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_duration_names_its_limits() {
        assert!(seconds("1 second").is_ok() && seconds("7101 weeks").is_ok());
        for beyond in ["0", "7102 weeks"] {
            let error = seconds(beyond).unwrap_err().to_string();
            assert!(error.contains("from 1 second to 7101 weeks"), "{error}");
        }
    }

    #[test]
    fn a_past_moment_is_an_age_or_a_local_time() {
        let now: jiff::ZonedDateTime = "2026-03-28T11:30:00+01:00[+01:00]".parse().unwrap();
        let hours_ago =
            |text| (now.timestamp().as_second() - moment_before(&now, text).unwrap()) / 3600;
        assert_eq!(
            [
                "2h",
                "3:30",
                "12:30",
                "2026-03-27 10:30",
                "2026-03-28T09:30Z"
            ]
            .map(hours_ago),
            [2, 8, 23, 25, 1]
        );
        assert!(past_moment("noon").is_err());
    }

    #[test]
    fn a_time_of_day_is_today_or_tomorrow() {
        let now: jiff::ZonedDateTime = "2026-03-28T11:30:00+01:00[+01:00]".parse().unwrap();
        let at = |hour, minute| until(&now, jiff::civil::time(hour, minute, 0, 0)).unwrap();
        assert_eq!(
            [at(12, 0), at(11, 30), at(0, 30)],
            [1800, 86_400, 13 * 3600]
        );
        assert!(seconds_until("24:00").is_err() && seconds_until("noon").is_err());
    }
}
