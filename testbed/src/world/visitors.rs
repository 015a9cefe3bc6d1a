//! Visitors at each balancer: requests to an app and to the compose group, and a WebSocket.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::{SHOP, WEB};
use crate::lab::{Internet, Resolver, Site};

const BASE: &str = Internet::BASE;
/// Each such visit starts several processes.
const PACE_BY_NAME: Duration = Duration::from_secs(3);
const PACE: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(5);
const HEAD: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Visit {
    Request,
    WebSocket,
    Group,
}

#[derive(Default)]
pub(crate) struct Visitors(Mutex<History>);

#[derive(Default)]
struct History {
    answered: usize,
    /// When each request that failed was sent, and to which site.
    failures: Vec<(Instant, Site)>,
    /// When each visitor sent its last request, and why that has failed.
    last: BTreeMap<(Site, Visit), (Instant, Option<String>)>,
    last_by_name: Option<(Instant, Option<String>)>,
}

impl Visitors {
    /// The visitors of one balancer.
    pub(crate) fn of(&self, site: Site, balancer: Ipv4Addr) -> [Box<dyn FnMut() -> Duration + Send + '_>; 3] {
        [Visit::Request, Visit::WebSocket, Visit::Group].map(|visit| {
            let (mut socket, mut number) = (None, 0_u64);
            Box::new(move || {
                number += 1;
                // A deploy waits for open WebSockets.
                socket.take_if(|_| number % 20 == 0);
                let (sent, text) = (Instant::now(), format!("{site}{number}"));
                let answer = match visit {
                    Visit::Request => get(balancer, WEB, &format!("/echo/{text}")),
                    Visit::WebSocket => exchange(balancer, &mut socket, &text),
                    Visit::Group => get(balancer, SHOP, &format!("/cgi-bin/front?{text}")),
                };
                let checked = answer.and_then(|answer| {
                    ensure!(answer.trim() == text, "the answer to {text} is {answer:.100}");
                    Ok(())
                });
                let mut history = self.0.lock().unwrap();
                history.answered += usize::from(checked.is_ok());
                history.failures.extend(checked.is_err().then_some((sent, site)));
                history.last.insert((site, visit), (sent, checked.err().map(|error| format!("{error:#}"))));
                PACE * if visit == Visit::Group { 2 } else { 1 }
            }) as Box<dyn FnMut() -> Duration + Send>
        })
    }

    /// Asks a resolver, and then each of its addresses over HTTPS.
    pub(super) fn visit_by_name(&self, internet: &Internet) -> Duration {
        let (sent, visit) = (Instant::now(), internet.visit(Resolver::Unbound, &format!("{WEB}.{BASE}")));
        self.0.lock().unwrap().last_by_name = Some((sent, visit.err().map(|error| format!("{error:#}"))));
        PACE_BY_NAME
    }

    pub(super) fn is_served_by_name(&self, since: Instant) -> Result<()> {
        let by_name = self.0.lock().unwrap().last_by_name.clone();
        ensure!(matches!(by_name, Some((sent, None)) if sent > since), "the last visit by name: {by_name:?}");
        Ok(())
    }

    /// Fails unless the last request of each balancer's visitors was sent after `since`, and was answered.
    pub(crate) fn all_served(&self, since: Instant) -> Result<()> {
        self.are_served_outside(None, since)
    }

    pub(super) fn are_served_outside(&self, lost: Option<Site>, since: Instant) -> Result<()> {
        let history = self.0.lock().unwrap();
        for ((site, visit), (sent, error)) in history.last.iter().filter(|((site, _), _)| Some(*site) != lost) {
            ensure!(
                *sent > since && error.is_none(),
                "{visit:?} at {site}: {}",
                error.as_deref().unwrap_or("it waits")
            );
        }
        Ok(())
    }

    pub(crate) fn answered(&self) -> usize {
        self.0.lock().unwrap().answered
    }

    pub(crate) fn failures_since(&self, since: Instant) -> BTreeMap<Site, usize> {
        let mut counts = BTreeMap::new();
        for (_, site) in self.0.lock().unwrap().failures.iter().filter(|(sent, _)| *sent > since) {
            *counts.entry(*site).or_default() += 1;
        }
        counts
    }
}

/// The body of a response with status 200.
pub(crate) fn get(balancer: Ipv4Addr, app: &str, path: &str) -> Result<String> {
    let mut body = String::new();
    // With HTTP/1.0 the body ends with the connection.
    open(balancer, &format!("GET {path} HTTP/1.0\r\nHost: {app}.{BASE}"), "200")?.read_to_string(&mut body)?;
    Ok(body)
}

/// Sends the head of a request, and reads that of the response.
fn open(balancer: Ipv4Addr, head: &str, status: &str) -> Result<BufReader<TcpStream>> {
    let mut stream = TcpStream::connect_timeout(&(balancer, 80).into(), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    // Like a proxy that has ended TLS, since the name has a certificate. `visit_by_name` uses that.
    stream.write_all(format!("{head}\r\nX-Forwarded-Proto: https\r\n\r\n").as_bytes())?;
    let mut stream = BufReader::new(stream);
    let lines = stream.by_ref().lines().take_while(|line| line.as_ref().map_or(true, |line| !line.is_empty()));
    let lines = lines.collect::<Result<Vec<_>, _>>()?;
    let first = lines.first().context("the balancer has closed the connection")?;
    ensure!(first.split(' ').nth(1) == Some(status), "{first}");
    Ok(stream)
}

/// Sends a short text over a WebSocket, which is kept until it fails, and returns the answer.
fn exchange(balancer: Ipv4Addr, kept: &mut Option<BufReader<TcpStream>>, text: &str) -> Result<String> {
    const TEXT_FRAME: u8 = 0x81;
    const MASKED: u8 = 0x80;
    let connect = || open(balancer, &format!("GET /socket HTTP/1.1\r\nHost: {WEB}.{BASE}\r\n{HEAD}"), "101");
    let mut socket = kept.take().map_or_else(connect, Ok)?;
    let head = [TEXT_FRAME, MASKED | u8::try_from(text.len())?, 0, 0, 0, 0];
    socket.get_mut().write_all(&[&head, text.as_bytes()].concat())?;
    let mut head = [0; 2];
    socket.read_exact(&mut head)?;
    let [TEXT_FRAME, length] = head else { bail!("the WebSocket was closed") };
    let mut answer = vec![0; length.into()];
    socket.read_exact(&mut answer)?;
    *kept = Some(socket);
    Ok(String::from_utf8(answer)?)
}
