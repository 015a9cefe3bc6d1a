//! Times of the week such as `mon-fri 07:00-19:00`, when an app has at least some number of servos.

use jiff::civil::{Time, Weekday};
use jiff::tz::TimeZone;
use pontoon_model::{AutoscaleRules, Timestamp};

const DAYS: [(&str, Weekday); 7] = [
    ("mon", Weekday::Monday),
    ("tue", Weekday::Tuesday),
    ("wed", Weekday::Wednesday),
    ("thu", Weekday::Thursday),
    ("fri", Weekday::Friday),
    ("sat", Weekday::Saturday),
    ("sun", Weekday::Sunday),
];

#[derive(Debug, Clone, PartialEq, Eq)]
struct Times {
    days: Vec<Weekday>,
    from: Time,
    /// If it is not after `from`, on the next day.
    to: Time,
}

impl Times {
    fn parse(text: &str) -> Option<Self> {
        let (days, span) = text.trim().split_once(char::is_whitespace)?;
        let (from, to) = span.trim().split_once('-')?;
        Some(Self { days: parse_days(days)?, from: parse_time(from)?, to: parse_time(to)? })
    }

    fn has(&self, day: Weekday, time: Time) -> bool {
        if self.from < self.to {
            return self.days.contains(&day) && time >= self.from && time < self.to;
        }
        let began_today = self.days.contains(&day) && time >= self.from;
        began_today || (self.days.contains(&day.previous()) && time < self.to)
    }
}

fn parse_days(text: &str) -> Option<Vec<Weekday>> {
    let place = |name: &str| DAYS.iter().position(|(day, _)| name.to_ascii_lowercase().starts_with(day));
    if text.eq_ignore_ascii_case("daily") {
        return Some(DAYS.map(|(_, day)| day).into());
    }
    let mut days = Vec::new();
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (mut at, last) = (place(first)?, place(last)?);
        days.push(DAYS[at].1);
        while at != last {
            at = (at + 1) % DAYS.len();
            days.push(DAYS[at].1);
        }
    }
    Some(days)
}

fn parse_time(text: &str) -> Option<Time> {
    let (hours, minutes) = text.trim().split_once(':').unwrap_or((text.trim(), "0"));
    let (hours, minutes): (i8, i8) = (hours.parse().ok()?, minutes.parse().ok()?);
    // The end of a day is the beginning of the next one.
    Time::new(if hours == 24 { 0 } else { hours }, minutes, 0, 0).ok()
}

fn zone(rules: &AutoscaleRules) -> Result<TimeZone, String> {
    let name = rules.timezone.as_deref().unwrap_or("UTC");
    TimeZone::get(name).map_err(|_| {
        format!(
            "has the timezone {name:?}, which is not known; write one like \"Europe/Berlin\" or \"America/New_York\""
        )
    })
}

/// The error is the end of a sentence.
pub(crate) fn check(rules: &AutoscaleRules) -> Result<(), String> {
    zone(rules)?;
    match rules.at_least.keys().find(|text| Times::parse(text).is_none()) {
        Some(text) => Err(format!("has the time {text:?}, which is not valid; write it like \"mon-fri 07:00-19:00\"")),
        None => Ok(()),
    }
}

/// The least number of servos at this time, and the text that says so.
pub(crate) fn at_least(rules: &AutoscaleRules, now: Timestamp) -> Option<(u32, &str)> {
    let now = jiff::Timestamp::from_millisecond(i64::try_from(now.0).ok()?).ok()?;
    let now = now.to_zoned_datetime(zone(rules).ok()?);
    let is_now = |text: &str| Times::parse(text).is_some_and(|times| times.has(now.weekday(), now.time()));
    let wanted = rules.at_least.iter().filter(|(text, _)| is_now(text));
    wanted.map(|(text, count)| (*count, text.as_str())).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_the_week_are_read_as_people_write_them() {
        let has =
            |text: &str, day: Weekday, hour: i8| Times::parse(text).unwrap().has(day, Time::constant(hour, 30, 0, 0));
        assert!(has("mon-fri 07:00-19:00", Weekday::Friday, 18) && !has("mon-fri 07:00-19:00", Weekday::Friday, 19));
        assert!(!has("mon-fri 7-19", Weekday::Saturday, 12) && has("Sat,Sunday 7-19", Weekday::Saturday, 12));
        assert!(has("daily 22:00-06:00", Weekday::Monday, 23) && has("daily 22:00-06:00", Weekday::Monday, 5));
        assert!(has("fri 22:00-06:00", Weekday::Saturday, 5) && !has("fri 22:00-06:00", Weekday::Friday, 5));
        assert!(has("sat-mon 0-24", Weekday::Sunday, 12) && !has("sat-mon 0-24", Weekday::Tuesday, 0));
        for wrong in ["", "mon-fri", "7-19", "mon 25-26", "someday 7-19", "mon 07:60-08:00"] {
            assert_eq!(Times::parse(wrong), None, "{wrong}");
        }
    }
}
