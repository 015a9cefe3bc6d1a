//! How many servos an app will need, from what it needed at the same hour of the last weeks.
//!
//! On five months of real requests, this was wrong by a quarter of the load, and no larger model was better by as much as it would cost.

use std::collections::BTreeMap;

const HOUR_MS: u64 = 3_600_000;
const WEEK: u64 = 7 * 24;
/// Weeks that are looked at.
const WEEKS: u64 = 4;
/// With a shorter past there is no forecast.
const LEAST_HOURS: usize = WEEK as usize;
/// The error of the last days decides whether the forecast may act.
const JUDGED_HOURS: u64 = 3 * 24;

/// What was needed in each hour since 1970, in servos. Hours about which nothing is known are missing.
#[derive(Debug, Clone, Default)]
pub struct Past(pub BTreeMap<u64, f64>);

/// How far off a method was: the sum of errors over the sum of what came.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Errors {
    pub forecast: f64,
    pub last_week: f64,
}

impl Past {
    /// The same hour of the last weeks, as known before `hour`.
    fn alike(&self, hour: u64) -> Vec<f64> {
        let mut alike: Vec<f64> =
            (1..=WEEKS).filter_map(|weeks| self.0.get(&hour.checked_sub(weeks * WEEK)?)).copied().collect();
        alike.sort_by(f64::total_cmp);
        alike
    }

    fn quantile(&self, hour: u64, part: f64) -> Option<f64> {
        let alike = self.alike(hour);
        let place = part * (alike.len().checked_sub(1)? as f64);
        let (below, above) = (alike[place.floor() as usize], alike[place.ceil() as usize]);
        Some(below + (above - below) * place.fract())
    }

    /// What an hour will probably need; `None` without a week of the past.
    pub fn expect(&self, hour: u64) -> Option<f64> {
        (self.0.len() >= LEAST_HOURS).then(|| self.quantile(hour, 0.5)).flatten()
    }

    /// What an hour will hardly exceed. This many servos are a floor, so that they are there before the load.
    pub fn prepare(&self, hour: u64) -> Option<f64> {
        (self.0.len() >= LEAST_HOURS).then(|| self.quantile(hour, 0.75)).flatten()
    }

    /// How good the forecast was in the days before `now`; `None` if there is too little to say.
    pub fn errors(&self, now: u64) -> Option<Errors> {
        let (mut came, mut forecast, mut last_week, mut hours) = (0.0, 0.0, 0.0, 0);
        for hour in now.saturating_sub(JUDGED_HOURS)..now {
            let known = (self.0.get(&hour), self.expect(hour), self.0.get(&hour.saturating_sub(WEEK)));
            let (Some(real), Some(expected), Some(before)) = known else { continue };
            came += real;
            forecast += (real - expected).abs();
            last_week += (real - before).abs();
            hours += 1;
        }
        (hours >= 24 && came > 0.0).then(|| Errors { forecast: forecast / came, last_week: last_week / came })
    }

    /// Whether the forecast may act: it has been at least as good as "as a week ago".
    pub fn is_good(&self, now: u64) -> bool {
        self.errors(now).is_some_and(|errors| errors.forecast <= errors.last_week * 1.05)
    }
}

/// The number of an hour since 1970.
pub fn hour_of(unix_ms: u64) -> u64 {
    unix_ms / HOUR_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Weeks with a load by day and hour, and noise that comes from the hour.
    fn past(hours: u64) -> Past {
        let load = |hour: u64| {
            let by_day = if hour / 24 % 7 < 5 { 10.0 } else { 4.0 };
            let by_hour = if (8..20).contains(&(hour % 24)) { 3.0 } else { 1.0 };
            by_day * by_hour + (hour.wrapping_mul(hour | 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 60) as f64 / 4.0
        };
        Past((0..hours).map(|hour| (hour, load(hour))).collect())
    }

    #[test]
    fn the_same_hour_of_the_last_weeks_tells_what_comes() {
        let past = past(6 * WEEK);
        let (night, noon) = (6 * WEEK + 3, 6 * WEEK + 12);
        assert!((10.0..14.0).contains(&past.expect(night).unwrap()));
        assert!((30.0..34.0).contains(&past.expect(noon).unwrap()));
        assert!(past.prepare(noon) >= past.expect(noon));
        assert!(past.is_good(6 * WEEK), "{:?}", past.errors(6 * WEEK));
    }

    #[test]
    fn a_short_past_and_one_with_gaps_give_no_wrong_forecast() {
        assert_eq!(past(100).expect(101), None);
        assert!(!past(WEEK + 10).is_good(WEEK + 10));
        let mut gaps = past(6 * WEEK);
        gaps.0.retain(|hour, _| hour % WEEK != 5);
        assert_eq!(gaps.expect(6 * WEEK + 5), None);
    }

    #[test]
    fn a_forecast_that_is_worse_than_last_week_does_not_act() {
        let mut past = past(6 * WEEK);
        // For a week and a half, the app has had ten times its former load.
        past.0.iter_mut().filter(|(hour, _)| **hour > 6 * WEEK - 250).for_each(|(_, load)| *load *= 10.0);
        assert!(!past.is_good(6 * WEEK), "{:?}", past.errors(6 * WEEK));
    }
}
