//! What the zone says. Every host name in it has the addresses of the healthy balancers, so a new app needs no change here.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{NS, SOA, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};
use pontoon_model::Zone;

use crate::secrets::Challenges;

/// In seconds: of addresses, challenges and negative answers. With the probes, this is how long a lost site gets visitors.
const SHORT_TTL: u32 = 15;
/// Of the name servers.
const LONG_TTL: u32 = 3600;
/// Keeps answers small.
const MAX_RECORDS: usize = 8;
/// In bytes. More may be fragmented.
const MAX_DATAGRAM: u16 = 1232;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    /// For a client that is above its rate limit.
    LimitedUdp,
    Tcp,
}

/// By default there are none, and every query is refused.
#[derive(Default)]
pub(crate) struct Records {
    soa: Option<Record>,
    name_servers: Vec<(Name, BTreeSet<IpAddr>)>,
    healthy: BTreeSet<IpAddr>,
}

impl Records {
    pub(crate) fn new(zone: &Zone, healthy: &BTreeSet<IpAddr>) -> Self {
        let name = |text: &str| Name::from_ascii(format!("{text}.")).ok();
        let name_servers = zone.name_servers().filter_map(|(host, addresses)| Some((name(&host)?, addresses.clone())));
        let name_servers = Vec::from_iter(name_servers);
        let soa = || {
            let (origin, contact) = (name(&zone.name)?, name(&format!("hostmaster.{}", zone.name))?);
            let primary = name_servers.first().map_or(&origin, |(first, _)| first).clone();
            // The times for secondary servers, of which there are none, are the customary ones.
            let soa = SOA::new(primary, contact, zone.serial, 14_400, 3_600, 1_209_600, SHORT_TTL);
            Some(Record::from_rdata(origin, SHORT_TTL, RData::SOA(soa)))
        };
        Self { soa: soa(), name_servers, healthy: healthy.clone() }
    }

    /// Replaces the content of `out`. `None` if there is to be no response.
    pub(crate) fn respond(
        &self,
        bytes: &[u8],
        challenges: &Challenges,
        transport: Transport,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        // Two servers would answer each other's responses for ever.
        let header = Header::from_bytes(bytes).ok().filter(|header| header.message_type == MessageType::Query)?;
        let mut response = Message::response(header.id, header.op_code);
        response.metadata = Metadata::response_from_request(&header.metadata);
        // Other records could only make the parser work.
        let counts = header.counts;
        let is_plain = (counts.queries, counts.answers) == (1, 0) && counts.authorities <= 1 && counts.additionals <= 2;
        let mut limit = 512;
        response.metadata.response_code = match is_plain.then(|| Message::from_vec(bytes).ok()).flatten() {
            _ if header.op_code != OpCode::Query => ResponseCode::NotImp,
            None => ResponseCode::FormErr,
            Some(request) => {
                limit = request.max_payload().min(MAX_DATAGRAM);
                response.edns = request.edns.as_ref().map(own_edns);
                let code = match request.queries.first() {
                    _ if request.version() != 0 => ResponseCode::BADVERS,
                    Some(query) => self.look_up(query, challenges, &mut response),
                    None => ResponseCode::FormErr,
                };
                response.queries = request.queries;
                code
            }
        };
        match transport {
            Transport::Udp => {}
            Transport::LimitedUdp => response = response.truncate(),
            Transport::Tcp => limit = u16::MAX,
        }
        out.clear();
        let mut encoder = BinEncoder::new(out);
        encoder.set_max_size(limit);
        response.emit(&mut encoder).ok()?;
        // A name in a query may point into the header, and is longer when it is written out.
        (transport != Transport::LimitedUdp || out.len() <= bytes.len()).then_some(())
    }

    fn look_up(&self, query: &Query, challenges: &Challenges, response: &mut Message) -> ResponseCode {
        let (name, kind) = (&query.name, query.query_type);
        let is_served = query.query_class == DNSClass::IN && !matches!(kind, RecordType::AXFR | RecordType::IXFR);
        let Some(soa) = self.soa.as_ref().filter(|soa| is_served && soa.name.zone_of(name)) else {
            return ResponseCode::Refused;
        };
        response.metadata.authoritative = true;
        let found = self.data(name, kind, soa, challenges);
        let code = if found.is_some() { ResponseCode::NoError } else { ResponseCode::NXDomain };
        let ttl = if kind == RecordType::NS { LONG_TTL } else { SHORT_TTL };
        // With the letter case of the query, which resolvers check.
        let record = |data| Record::from_rdata(name.clone(), ttl, data);
        response.answers.extend(found.into_iter().flatten().take(MAX_RECORDS).map(record));
        if response.answers.is_empty() {
            response.authorities.push(soa.clone());
        }
        code
    }

    /// `None` if the name does not exist.
    fn data(&self, name: &Name, kind: RecordType, soa: &Record, challenges: &Challenges) -> Option<Vec<RData>> {
        let first = name.iter().next()?;
        if first.eq_ignore_ascii_case(b"_acme-challenge") {
            let host = name.base_name().to_lowercase().to_ascii();
            let texts = Some(challenges.texts(host.trim_end_matches('.'))).filter(|texts| !texts.is_empty())?;
            let wanted = texts.into_iter().filter(|_| matches!(kind, RecordType::TXT | RecordType::ANY));
            return Some(wanted.filter_map(|text| TXT::try_from(text).ok().map(RData::TXT)).collect());
        }
        // Such names are no hosts, and nothing else is here.
        if name.iter().any(|label| label.starts_with(b"_")) {
            return None;
        }
        let own = self.name_servers.iter().find(|(server, _)| server == name);
        let addresses = own.map_or(&self.healthy, |(_, addresses)| addresses).iter().copied();
        Some(match kind {
            // One type is enough for ANY (RFC 8482).
            RecordType::A | RecordType::ANY => addresses.filter(IpAddr::is_ipv4).map(RData::from).collect(),
            RecordType::AAAA => addresses.filter(IpAddr::is_ipv6).map(RData::from).collect(),
            RecordType::SOA if *name == soa.name => vec![soa.data.clone()],
            RecordType::NS if *name == soa.name => {
                self.name_servers.iter().map(|(server, _)| RData::NS(NS(server.clone()))).collect()
            }
            _ => Vec::new(),
        })
    }
}

/// No option is supported, and none is repeated.
fn own_edns(theirs: &Edns) -> Edns {
    let mut own = Edns::new();
    own.set_max_payload(MAX_DATAGRAM).set_dnssec_ok(theirs.flags().dnssec_ok);
    own
}

/// `apps.test`, with the name servers `a` and `b`, and the balancer `home`.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn sample_zone() -> Zone {
    let balancer = |(name, last): (&str, u8)| {
        let (addresses, is_name_server) = ([[192, 0, 2, last].into()].into(), name != "home");
        Some((name.parse().ok()?, pontoon_model::ZoneBalancer { addresses, port: 80, is_name_server }))
    };
    let balancers = [("a", 1), ("b", 2), ("home", 3)].into_iter().filter_map(balancer).collect();
    Zone { name: "apps.test".into(), serial: 7, balancers, ..Zone::default() }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_model::{Challenge, ChallengeKind};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn query(name: &str, kind: RecordType) -> Message {
        let mut query = Message::new(7, MessageType::Query, OpCode::Query);
        query.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
        query
    }

    fn respond(bytes: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let (challenges, mut out) = (Challenges::default(), Vec::new());
        let (host, token, key_authorization) = ("*.apps.test".into(), "t".into(), "t.print".into());
        challenges.put(&Challenge { host, kind: ChallengeKind::Dns01, token, key_authorization }).unwrap();
        let healthy = ["192.0.2.2", "2001:db8::2"].map(|ip| ip.parse().unwrap()).into();
        Records::new(&sample_zone(), &healthy).respond(bytes, &challenges, transport, &mut out).map(|()| out)
    }

    fn ask(query: &Message) -> Message {
        Message::from_vec(&respond(&query.to_vec().unwrap(), Transport::Udp).unwrap()).unwrap()
    }

    #[test]
    fn it_answers_for_its_zone_and_for_nothing_else() {
        use RecordType::{A, AAAA, ANY, AXFR, MX, NS, SOA, TXT};
        let cases = [
            ("ShOp.aPPs.test.", A),
            ("a.b.apps.test.", AAAA),
            ("shop.apps.test.", ANY),
            ("shop.apps.test.", MX),
            ("shop.apps.test.", NS),
            ("apps.test.", NS),
            ("apps.test.", SOA),
            ("A.ns.apps.test.", A),
            ("_ACME-challenge.Apps.test.", TXT),
            ("_acme-challenge.shop.apps.test.", TXT),
            ("_dmarc.apps.test.", TXT),
            ("apps.test.", AXFR),
            ("otherapps.test.", A),
            (".", NS),
        ];
        let line = |(name, kind)| {
            let response = ask(&query(name, kind));
            assert!(!response.recursion_available && response.queries[0].name.to_ascii() == name);
            assert_eq!(response.authoritative, response.response_code != ResponseCode::Refused);
            let answers =
                response.answers.iter().map(|one| format!(", {} {} {}", one.name.to_ascii(), one.ttl, one.data));
            let negative = if response.authorities.is_empty() { "" } else { ", with the SOA" };
            format!("{name} {kind}: {:?}{}{negative}\n", response.response_code, answers.collect::<String>())
        };
        expect![[r#"
            ShOp.aPPs.test. A: NoError, ShOp.aPPs.test. 15 192.0.2.2
            a.b.apps.test. AAAA: NoError, a.b.apps.test. 15 2001:db8::2
            shop.apps.test. ANY: NoError, shop.apps.test. 15 192.0.2.2
            shop.apps.test. MX: NoError, with the SOA
            shop.apps.test. NS: NoError, with the SOA
            apps.test. NS: NoError, apps.test. 3600 a.ns.apps.test., apps.test. 3600 b.ns.apps.test.
            apps.test. SOA: NoError, apps.test. 15 a.ns.apps.test. hostmaster.apps.test. 7 14400 3600 1209600 15
            A.ns.apps.test. A: NoError, A.ns.apps.test. 15 192.0.2.1
            _ACME-challenge.Apps.test. TXT: NoError, _ACME-challenge.Apps.test. 15 3iJpO12wfHHKVKmbpo4VqrXbTZBb6z8AF5XnvzpxLi4
            _acme-challenge.shop.apps.test. TXT: NXDomain, with the SOA
            _dmarc.apps.test. TXT: NXDomain, with the SOA
            apps.test. AXFR: Refused
            otherapps.test. A: Refused
            . NS: Refused
        "#]].assert_eq(&cases.map(line).concat());
    }

    #[test]
    fn unusual_queries_get_the_errors_of_the_standards() {
        let changed = |change: fn(&mut Message)| {
            let mut query = query("shop.apps.test.", RecordType::A);
            change(&mut query);
            ask(&query)
        };
        let code = |change| u16::from(changed(change).response_code);
        assert_eq!(changed(|query| query.edns = Some(Edns::new())).max_payload(), MAX_DATAGRAM);
        assert!(changed(|_| ()).edns.is_none());
        assert_eq!(code(|query| _ = query.edns.insert(Edns::new()).set_version(1)), u16::from(ResponseCode::BADVERS));
        assert_eq!(code(|query| query.metadata.op_code = OpCode::Update), u16::from(ResponseCode::NotImp));
        assert_eq!(code(|query| query.queries.clear()), u16::from(ResponseCode::FormErr));
        assert_eq!(code(|query| query.queries[0].query_class = DNSClass::CH), u16::from(ResponseCode::Refused));
        assert_eq!(respond(&changed(|_| ()).to_vec().unwrap(), Transport::Udp), None, "a response gets none");
    }

    #[test]
    fn a_limited_client_is_sent_to_tcp() {
        let bytes = query("apps.test.", RecordType::NS).to_vec().unwrap();
        let response = Message::from_vec(&respond(&bytes, Transport::LimitedUdp).unwrap()).unwrap();
        assert!(response.truncation && response.answers.is_empty());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 2000, ..ProptestConfig::default() })]

        #[test]
        fn a_damaged_query_gets_a_small_valid_response_or_none(changes in prop::collection::vec((0..43usize, any::<u8>()), 0..4)) {
            let mut query = query("shop.apps.test.", RecordType::A);
            query.edns = Some(Edns::new());
            let mut bytes = query.to_vec().unwrap();
            changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            if let Some(response) = respond(&bytes, Transport::Udp) {
                prop_assert!(response.len() <= 3 * bytes.len() && Message::from_vec(&response).is_ok());
            }
        }
    }
}
