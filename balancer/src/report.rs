//! Reports on requests to the controllers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pontoon_model::{AppName, ServoId, side_release};
use pontoon_proto::{AppReport, RequestCounts, RequestReport, ServoLoad};

use crate::table::{Route, Split, Table};

/// Remembers what was reported, so that only changes are sent.
#[derive(Debug, Default)]
pub(crate) struct Reporter {
    reported: HashMap<AppName, RequestCounts>,
}

/// A report that has not been sent yet.
pub(crate) struct PendingReport {
    pub(crate) report: RequestReport,
    /// Counts since the routes were added to the table.
    totals: Vec<(AppName, RequestCounts)>,
}

/// The totals of an app's routes.
#[derive(Default)]
struct Sum {
    total: RequestCounts,
    in_flight: u64,
    servos: BTreeMap<ServoId, ServoLoad>,
}

impl Sum {
    fn add(&mut self, route: &Route) {
        self.total.add(&route.statistics().counts());
        self.in_flight += route.statistics().in_flight();
        let load = |servo: &Arc<crate::table::Servo>| {
            let load = ServoLoad { servo: servo.id, in_flight: servo.in_flight(), ejected: servo.is_avoided() };
            (load.in_flight > 0 || load.ejected).then_some((load.servo, load))
        };
        let target = route.target();
        self.servos.extend(target.iter().flat_map(|target| target.servos()).filter_map(load));
    }
}

impl Reporter {
    /// The next report: apps with new requests, requests in flight or an ejected servo; none if there are none. Call
    /// [`Self::mark_reported`] once it was sent.
    pub(crate) fn next(&mut self, table: &Table) -> Option<PendingReport> {
        let mut sums: HashMap<AppName, Sum> = HashMap::new();
        // Most routes of a large cluster have no requests.
        for route in table.awake().iter().filter(|route| route.statistics().requests() > 0) {
            sums.entry(route.app.name.clone()).or_default().add(route);
            sums.extend(of_new_release(route).map(|(name, total)| (name, Sum { total, ..Sum::default() })));
        }
        for (name, total) in of_releases(table) {
            sums.insert(name, Sum { total, ..Sum::default() });
        }
        self.reported.retain(|app, _| sums.contains_key(app));
        let mut apps: Vec<(RequestCounts, AppReport)> = Vec::new();
        for (app, sum) in sums {
            // A removed route took its counts with it. Then the difference may be too small, but never too large.
            let counts = sum.total.since(self.reported.get(&app).unwrap_or(&RequestCounts::default()));
            if counts != RequestCounts::default() || sum.in_flight > 0 || !sum.servos.is_empty() {
                let servos = sum.servos.into_values().collect();
                apps.push((sum.total, AppReport { app, counts, in_flight: sum.in_flight, servos }));
            } else {
                self.reported.insert(app, sum.total);
            }
        }
        if apps.is_empty() {
            return None;
        }
        apps.sort_by_key(|(_, report)| std::cmp::Reverse((report.counts.requests, report.in_flight)));
        apps.truncate(RequestReport::MOST_APPS);
        let (mut next, mut room) =
            (PendingReport { report: RequestReport::default(), totals: Vec::new() }, RequestReport::MOST_SERVOS);
        for (total, mut report) in apps {
            report.servos.truncate(room);
            room -= report.servos.len();
            next.totals.push((report.app.clone(), total));
            next.report.apps.push(report);
        }
        Some(next)
    }

    pub(crate) fn mark_reported(&mut self, totals: Vec<(AppName, RequestCounts)>) {
        self.reported.extend(totals);
    }
}

/// What a release has answered since it went live, under its label as in [`of_releases`].
fn of_new_release(route: &Route) -> Option<(AppName, RequestCounts)> {
    let statuses = route.answers_of_new_release().filter(|statuses| *statuses != [0; 5])?;
    let name = side_release::label(&route.app.name, route.release()?).parse().ok()?;
    Some((name, RequestCounts { requests: statuses.iter().sum(), statuses, ..RequestCounts::default() }))
}

/// What each of two releases has answered, while an app's requests are split between them. Each is reported like an app, under the
/// first label of its host name ([`side_release::label`]), which no app can have.
fn of_releases(table: &Table) -> Vec<(AppName, RequestCounts)> {
    let halves = |(host, split): (Box<str>, Arc<Split>)| {
        [false, true].map(|by_side| {
            let route = table.route(if by_side { &split.side_route } else { &host })?;
            let counts = split.statistics(by_side).counts();
            let requests = counts.statuses.iter().sum();
            // Only the longest names of apps leave no room for the release.
            let name = side_release::label(&route.app.name, route.release()?).parse().ok()?;
            (requests > 0).then_some((name, RequestCounts { requests, ..counts }))
        })
    };
    table.splits().into_iter().flat_map(halves).flatten().collect()
}

impl PendingReport {
    /// The message, and the totals to remember once it was sent.
    pub(crate) fn split(self) -> (RequestReport, Vec<(AppName, RequestCounts)>) {
        (self.report, self.totals)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pontoon_model::{Route as RouteModel, RouteServo, RouteTable, RouteVersion, SiteName, Traffic};

    use super::*;
    use crate::table::{Failure, Picked, ServoFilter};

    fn table(version: u64, hosts: &[(&str, &str)]) -> RouteTable {
        let route = |(host, app): &(&str, &str)| {
            let servo = RouteServo {
                id: ServoId(7),
                site: SiteName::new("s").unwrap(),
                address: "127.0.0.1:1".parse().unwrap(),
                suspect: false,
            };
            Arc::new(RouteModel {
                host: (*host).to_owned(),
                app: app.parse().unwrap(),
                release: None,
                servos: vec![servo],
                reason: String::new(),
            })
        };
        RouteTable { version: RouteVersion(version), routes: hosts.iter().map(route).collect() }
    }

    fn report(reporter: &mut Reporter, table: &Table) -> Vec<AppReport> {
        let Some(next) = reporter.next(table) else { return Vec::new() };
        let (report, totals) = next.split();
        reporter.mark_reported(totals);
        report.apps
    }

    fn serve(table: &Table, host: &str) {
        let route = table.route(host).unwrap();
        let counted = table.begin(&route);
        route.statistics().answered(200, Duration::from_millis(3));
        drop(counted);
    }

    #[test]
    fn an_app_is_reported_when_something_changed_and_each_request_once() {
        let routes = Table::new(SiteName::new("s").unwrap());
        routes.apply_table(&table(1, &[("a.x", "a"), ("b.x", "a"), ("c.x", "c")])).unwrap();
        let mut reporter = Reporter::default();
        assert!(report(&mut reporter, &routes).is_empty(), "no requests yet");
        ["a.x", "b.x", "b.x"].iter().for_each(|host| serve(&routes, host));
        // A report that was not sent does not count.
        assert!(reporter.next(&routes).is_some());
        let reported = report(&mut reporter, &routes);
        assert_eq!((reported.len(), reported[0].app.as_str()), (1, "a"));
        assert_eq!(
            (reported[0].counts.requests, reported[0].counts.statuses, reported[0].counts.latency[2]),
            (3, [0, 3, 0, 0, 0], 3)
        );
        assert!(report(&mut reporter, &routes).is_empty());
        // When a route is removed with its counts, requests are reported again once the total exceeds the last reported
        // one.
        routes.apply_table(&table(2, &[("a.x", "a"), ("c.x", "c")])).unwrap();
        assert!(report(&mut reporter, &routes).is_empty());
        serve(&routes, "a.x");
        assert_eq!(report(&mut reporter, &routes)[0].counts.requests, 1);
    }

    #[test]
    fn requests_in_flight_and_ejected_servos_are_reported_until_they_end() {
        let routes = Table::new(SiteName::new("s").unwrap());
        routes.apply_table(&table(1, &[("a.x", "a")])).unwrap();
        let mut reporter = Reporter::default();
        let mut route = routes.route("a.x").unwrap();
        let counted = routes.begin(&route);
        let traffic = Traffic::default();
        let Picked::Servo(in_flight) = routes.pick(&mut route, &ServoFilter::for_app(&traffic, &[], None)) else {
            panic!()
        };
        in_flight.servo().failed(Failure::Broken);
        let load = ServoLoad { servo: ServoId(7), in_flight: 1, ejected: true };
        for requests in [1, 0] {
            let reported = report(&mut reporter, &routes);
            assert_eq!(
                (reported[0].counts.requests, reported[0].in_flight, &reported[0].servos[..]),
                (requests, 1, &[load][..])
            );
        }
        in_flight.servo().mark_healthy();
        drop((in_flight, counted));
        assert!(report(&mut reporter, &routes).is_empty(), "the controller considers them ended");
    }

    #[test]
    fn a_report_has_a_limit_and_the_rest_comes_later() {
        let names: Vec<String> = (0..RequestReport::MOST_APPS + 5).map(|n| format!("a{n}")).collect();
        let hosts: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), name.as_str())).collect();
        let routes = Table::new(SiteName::new("s").unwrap());
        routes.apply_table(&table(1, &hosts)).unwrap();
        hosts.iter().for_each(|(host, _)| serve(&routes, host));
        serve(&routes, "a1003");
        let mut reporter = Reporter::default();
        let reported = report(&mut reporter, &routes);
        assert_eq!(
            (reported.len(), reported[0].app.as_str()),
            (RequestReport::MOST_APPS, "a1003"),
            "the busiest first"
        );
        assert_eq!(report(&mut reporter, &routes).len(), 5);
        assert!(report(&mut reporter, &routes).is_empty());
    }
}
