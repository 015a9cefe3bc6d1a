//! Sends the route table in parts that fit into messages and that a balancer can apply one after the other.

use std::sync::Arc;

use pontoon_core::{MAX_SERVOS, view};
use pontoon_model::{AppName, Route, RouteTable, SiteName};
use pontoon_proto::{BalancerDirective, MAX_MESSAGE_BYTES, RouteDelta, RoutePiece};

use super::pieces::split_by_size;

/// Target size of a part in bytes. A balancer holds one part in memory, where it takes several times as much.
const PART_BYTES: usize = 1024 * 1024;
/// Largest delta in bytes; more is sent as a whole table. A delta cannot be split, since it is acknowledged as one
/// version.
const MAX_DELTA: usize = 8 * 1024 * 1024;

/// Upper estimates for a route and a servo without their texts, in bytes.
const ROUTE_OVERHEAD: usize = 64;
const SERVO_OVERHEAD: usize = 48;

/// Largest route in bytes. A route is never split and always fits into a message, because `MAX_SERVOS` limits a
/// process. During a deployment, the servos of both releases may be in it.
const MAX_ROUTE: usize =
    ROUTE_OVERHEAD + MAX_HOST + AppName::MAX_LEN + 2 * MAX_SERVOS as usize * (SERVO_OVERHEAD + SiteName::MAX_LEN);
/// Longest host name in DNS. Only routes without servos have a reason, and it is shorter than servos would be.
const MAX_HOST: usize = 255;
const _: () = assert!(MAX_DELTA + MAX_ROUTE <= MAX_MESSAGE_BYTES && PART_BYTES < MAX_DELTA);

/// The whole table: in one message if it fits.
pub(super) fn full_table(table: &RouteTable) -> Vec<BalancerDirective> {
    let mut pieces = pieces(table);
    if pieces.len() <= 1 {
        return vec![BalancerDirective::Table(table.clone())];
    }
    if let Some(last) = pieces.last_mut() {
        last.last = true;
    }
    pieces.into_iter().map(BalancerDirective::Piece).collect()
}

/// The delta from one table to the next, or the whole new table if the delta would be too large.
pub(super) fn changes(from: &Arc<RouteTable>, to: &Arc<RouteTable>) -> Vec<BalancerDirective> {
    if from.version == to.version {
        return Vec::new();
    }
    let (changed, removed) = view::route_delta(from, to);
    let bytes: usize =
        changed.iter().map(|route| size(route)).chain(removed.iter().map(|host| ROUTE_OVERHEAD + host.len())).sum();
    if bytes > MAX_DELTA {
        return full_table(to);
    }
    vec![BalancerDirective::Delta(RouteDelta { from: from.version, to: to.version, changed, removed })]
}

fn pieces(table: &RouteTable) -> Vec<RoutePiece> {
    let piece = |first, routes| RoutePiece { version: table.version, first, last: false, routes };
    let pieces = split_by_size(table.routes.iter().cloned(), PART_BYTES, |route| size(route));
    pieces.into_iter().enumerate().map(|(at, routes)| piece(at == 0, routes)).collect()
}

fn size(route: &Route) -> usize {
    let servos: usize = route.servos.iter().map(|servo| SERVO_OVERHEAD + servo.site.as_str().len()).sum();
    ROUTE_OVERHEAD + route.host.len() + route.app.as_str().len() + route.reason.len() + servos
}

#[cfg(test)]
mod tests {
    use pontoon_model::{RouteServo, RouteVersion, ServoId};

    use super::*;

    fn table(version: u64, routes: usize, servos: u64) -> Arc<RouteTable> {
        let servo = |id: u64| RouteServo {
            id: ServoId(id + version),
            site: SiteName::new("aws.us-east-1a").unwrap(),
            address: "[2001:db8::1]:20000".parse().unwrap(),
            suspect: false,
        };
        let route = |n: usize| {
            let app = AppName::new(&format!("app-{n:05}")).unwrap();
            let (host, servos) = (format!("{app}.example.org"), (0..servos).map(servo).collect());
            Arc::new(Route { host, app, release: None, servos, reason: String::new() })
        };
        Arc::new(RouteTable { version: RouteVersion(version), routes: (0..routes).map(route).collect() })
    }

    fn encoded_len(directive: &BalancerDirective) -> usize {
        pontoon_model::wire::encode(directive).unwrap().len()
    }

    #[test]
    fn a_large_table_is_split_into_parts_of_a_mebibyte_and_a_small_one_is_sent_whole() {
        let large = table(7, 5_000, 100);
        let pieces = full_table(&large);
        let mut routes = Vec::new();
        for (at, piece) in pieces.iter().enumerate() {
            assert!(encoded_len(piece) <= PART_BYTES + 8 * 1024, "{}", encoded_len(piece));
            let BalancerDirective::Piece(piece) = piece else { panic!("{piece:?}") };
            assert_eq!((piece.first, piece.last, piece.version), (at == 0, at == pieces.len() - 1, large.version));
            routes.extend(piece.routes.iter().cloned());
        }
        assert_eq!(routes, large.routes);
        for small in [table(7, 10, 3), Arc::default()] {
            assert_eq!(full_table(&small), [BalancerDirective::Table(RouteTable::clone(&small))]);
        }
    }

    #[test]
    fn a_change_is_sent_as_a_delta_unless_it_would_not_fit_into_a_message() {
        let (one, two) = (table(3, 10, 3), table(4, 10, 3));
        let [BalancerDirective::Delta(delta)] = &changes(&one, &two)[..] else { panic!("no delta") };
        assert_eq!((delta.from, delta.to, delta.changed.len()), (one.version, two.version, 10));
        assert!(changes(&two, &two).is_empty());
        let (one, two) = (table(3, 5_000, 60), table(4, 5_000, 60));
        assert!(matches!(changes(&one, &two)[..], [BalancerDirective::Piece(_), ..]));
    }

    #[test]
    fn the_largest_possible_route_is_within_its_estimate_and_fits_into_a_message() {
        let servo = |id: u64| RouteServo {
            id: ServoId(u64::MAX - id),
            site: SiteName::new(&"s".repeat(SiteName::MAX_LEN)).unwrap(),
            address: "[2001:db8::1]:20000".parse().unwrap(),
            suspect: true,
        };
        let app = AppName::new(&"a".repeat(AppName::MAX_LEN)).unwrap();
        let servos = (0..2 * u64::from(MAX_SERVOS)).map(servo).collect();
        let route = Route { host: "h".repeat(MAX_HOST), app, release: None, servos, reason: String::new() };
        let encoded = pontoon_model::wire::encode(&BalancerDirective::Delta(RouteDelta {
            from: RouteVersion(1),
            to: RouteVersion(2),
            changed: vec![route.clone().into()],
            removed: Vec::new(),
        }));
        assert!(encoded.unwrap().len() <= size(&route) && size(&route) <= MAX_ROUTE);
        // After a part that is nearly full.
        let mut table = RouteTable::clone(&table(7, 5_000, 2));
        table.routes.insert(4_000, route.into());
        let pieces = full_table(&table);
        assert!(pieces.len() > 1);
        assert!(pieces.iter().all(|piece| encoded_len(piece) <= MAX_MESSAGE_BYTES));
    }
}
