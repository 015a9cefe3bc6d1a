//! The time that `--at` names.

use jiff::tz::TimeZone;
use jiff::{Span, ZonedDateTime, civil};
use pontoon_model::Timestamp;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moment {
    pub(super) time: Timestamp,
    /// The time zone that was assumed, because the text has none.
    pub(super) assumed_zone: Option<String>,
}

pub(super) fn parse(text: &str) -> Result<Moment, String> {
    parse_at(text, &ZonedDateTime::now())
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Result<Moment, String> {
    let invalid = || {
        "write a time such as \"10 minutes ago\", \"14:30\", \"2026-01-31 14:30\" or \"2026-01-31T13:30:00Z\""
            .to_owned()
    };
    let text = text.trim();
    let (instant, assumed_zone) = if text.ends_with(" ago") {
        let span: Span = text.parse().map_err(|_| invalid())?;
        (now.checked_add(span).map_err(|_| invalid())?.timestamp(), None)
    } else if let Ok(instant) = text.replace(" UTC", "Z").replace(" +", "+").replace(" -", "-").parse() {
        (instant, None)
    } else if text.contains(['+', '-', '[']) && text.get(..10).is_none_or(|date| date.parse::<civil::Date>().is_err())
        || text.contains('[')
    {
        // These parsers would ignore the zone in `14:30+02`.
        return Err(invalid());
    } else {
        let today =
            || text.parse::<civil::Time>().ok().filter(|_| text.contains(':')).map(|time| now.date().to_datetime(time));
        let local = text.parse::<civil::DateTime>().ok().or_else(today).ok_or_else(invalid)?;
        let instant = now.time_zone().to_ambiguous_timestamp(local).unambiguous().map_err(|_| {
            format!("the clocks of {} skip or repeat that time; add an offset such as +01:00", name(now.time_zone()))
        })?;
        (instant, Some(name(now.time_zone())))
    };
    Ok(Moment { time: Timestamp(instant.as_millisecond().try_into().map_err(|_| invalid())?), assumed_zone })
}

fn name(zone: &TimeZone) -> String {
    zone.iana_name().map_or_else(|| "this computer".to_owned(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use pontoon_kit::clock;

    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let moment = parse_at(text, &"2026-01-31T15:00:00[Europe/Berlin]".parse().unwrap())?;
        Ok(format!("{} {}", clock::rfc3339(moment.time.0 / 1000), moment.assumed_zone.unwrap_or_default()))
    }

    #[test]
    fn a_time_without_a_zone_is_local_and_says_so() {
        for text in [
            "30 minutes ago",
            "30m ago",
            "2026-01-31T13:30:00Z",
            "2026-01-31 13:30 UTC",
            "2026-01-31 15:30:00.25+02",
            "2026-01-31 08:30:00 -0500",
        ] {
            assert_eq!(read(text).as_deref(), Ok("2026-01-31T13:30:00Z "), "{text}");
        }
        for text in ["14:30", " 2026-01-31 14:30 ", "2026-01-31T14:30:00"] {
            assert_eq!(read(text).as_deref(), Ok("2026-01-31T13:30:00Z Europe/Berlin"), "{text}");
        }
    }

    #[test]
    fn an_unclear_time_is_refused() {
        for text in [
            "",
            "10",
            "10 minutes",
            "yesterday",
            "14:30+02",
            "14:30Z",
            "2026-01-31 14:30 CET",
            "2026-01-31T14:30[Asia/Tokyo]",
            "1960-01-01",
            "31.01.2026",
        ] {
            assert!(read(text).is_err_and(|why| why.contains("such as")), "{text}");
        }
        assert!(read("2025-10-26 02:30").unwrap_err().contains("skip or repeat"));
    }
}
