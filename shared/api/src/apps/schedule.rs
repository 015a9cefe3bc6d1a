//! Schedules of jobs, as in crontab(5), in a time zone.
//!
//! When clocks change, a job with one time a day runs once: at the end of the missing hour, or in the first of two equal hours.

use croner::Cron;
use croner::errors::CronError;
use croner::parser::{CronParser, Seconds, Year};
use jiff::ZonedDateTime;
use jiff::tz::TimeZone;
use pontoon_model::{Job, Timestamp};

#[derive(Debug, Clone)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

impl Schedule {
    /// The error is the end of a sentence.
    pub fn of(job: &Job) -> Result<Self, String> {
        Self::parse(&job.schedule, job.timezone.as_deref())
    }

    /// As [`Self::of`].
    pub fn parse(text: &str, timezone: Option<&str>) -> Result<Self, String> {
        let name = timezone.unwrap_or("UTC");
        let zone = TimeZone::get(name).map_err(|_| {
            format!("has the timezone {name:?}, which is not known; write one like \"Europe/Berlin\" or \"America/New_York\"")
        })?;
        let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
        let cron = parser.parse(text).map_err(|error| {
            let why = match error {
                _ if text.split_whitespace().count() != 5 => "it needs five fields.".to_owned(),
                CronError::InvalidPattern(why) | CronError::IllegalCharacters(why) | CronError::ComponentError(why) => why,
                other => other.to_string(),
            };
            format!("has the schedule {text:?}, which is not valid: {why} Write minute, hour, day, month and weekday, as in \"0 3 * * *\"")
        })?;
        let schedule = Self { cron, zone };
        match schedule.next(Timestamp(0)) {
            Some(_) => Ok(schedule),
            None => Err(format!("has the schedule {text:?}, which never matches a date")),
        }
    }

    /// The first planned time after `time`.
    pub fn next(&self, time: Timestamp) -> Option<Timestamp> {
        to_timestamp(&self.cron.find_next_occurrence(&self.at(time)?, false).ok()?)
    }

    /// The last planned time up to `time`.
    pub fn last(&self, time: Timestamp) -> Option<Timestamp> {
        to_timestamp(&self.cron.find_previous_occurrence(&self.at(time)?, true).ok()?)
    }

    fn at(&self, time: Timestamp) -> Option<ZonedDateTime> {
        let time = jiff::Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()?;
        Some(time.to_zoned_datetime(self.zone.clone()))
    }
}

fn to_timestamp(time: &ZonedDateTime) -> Option<Timestamp> {
    u64::try_from(time.timestamp().as_millisecond()).ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(schedule: &str, timezone: Option<&str>) -> Job {
        Job {
            schedule: schedule.into(),
            command: "x".into(),
            timezone: timezone.map(str::to_owned),
            timeout_secs: None,
        }
    }

    #[test]
    fn clock_changes_neither_skip_nor_repeat_a_daily_job() {
        let runs = |schedule: &str, zone, from: &str, count| {
            let schedule = Schedule::of(&job(schedule, zone)).unwrap();
            let mut time = Timestamp(from.parse::<jiff::Timestamp>().unwrap().as_millisecond().cast_unsigned());
            let next = || {
                time = schedule.next(time).unwrap();
                assert_eq!(schedule.last(time), Some(time));
                jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap().to_string()
            };
            std::iter::repeat_with(next).take(count).collect::<Vec<_>>().join(" ")
        };
        let berlin = Some("Europe/Berlin");
        // On 29 March 2026 there is no 02:30; on 25 October there are two.
        assert_eq!(
            runs("30 2 * * *", berlin, "2026-03-28T00:00:00Z", 3),
            "2026-03-28T01:30:00Z 2026-03-29T01:00:00Z 2026-03-30T00:30:00Z"
        );
        assert_eq!(runs("30 2 * * *", berlin, "2026-10-24T12:00:00Z", 2), "2026-10-25T00:30:00Z 2026-10-26T01:30:00Z");
        assert_eq!(
            runs("0 12 * * 1", Some("America/New_York"), "2026-03-02T18:00:00Z", 2),
            "2026-03-09T16:00:00Z 2026-03-16T16:00:00Z"
        );
        assert_eq!(runs("*/30 * * * *", None, "2026-01-01T00:10:00Z", 2), "2026-01-01T00:30:00Z 2026-01-01T01:00:00Z");
        assert_eq!(runs("@daily", None, "2026-01-01T00:00:00Z", 1), "2026-01-02T00:00:00Z");
    }

    #[test]
    fn what_cannot_be_used_is_explained() {
        for (schedule, zone, part) in [
            ("0 3 * *", None, "minute, hour"),
            ("0 25 * * *", None, "0 25 * * *"),
            ("* * * * * *", None, "is not valid"),
            ("soon", None, "is not valid"),
            ("0 0 30 2 *", None, "never matches a date"),
            ("@reboot", None, "@reboot"),
            ("@daily", Some("Berlin"), "Europe/Berlin"),
        ] {
            let why = Schedule::of(&job(schedule, zone)).expect_err(schedule);
            assert!(why.contains(part), "{schedule}: {why}");
        }
    }
}
