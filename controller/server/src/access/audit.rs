//! The audit logs of all controllers, merged.

use std::time::Duration;

use axum::extract::State as Context;
use futures_util::future::join_all;
use pontoon_api::query::{AuditQuery, Order};
use pontoon_api::{Audit, AuditRecord};
use pontoon_model::Timestamp;
use pontoon_proto::{AuditRequest, headers};
use tonic::Request;
use tonic::metadata::MetadataValue;

use crate::audit::{MAX_READ, Span, sentence};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{CaughtUp, Json, Query};
use pontoon_consensus::Peer;

/// Number of records if the request has no `limit`.
const DEFAULT_LIMIT: usize = 100;
/// For a controller's answer. A slower one is listed as missing; reading a file of 16 MiB takes a fraction of this.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn show(
    Context(api): Context<Api>,
    Query(query): Query<AuditQuery>,
    _: CaughtUp,
) -> ApiResult<Json<Audit>> {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    if limit == 0 || limit > MAX_READ {
        return Err(ApiError::invalid(format!(
            "limit must be 1 to {MAX_READ}; for more, repeat the request with `until` set to the time of your first record, or with \
             `order=oldest` and `since` set to the time of your last one"
        )));
    }
    let until = query.until.unwrap_or(u64::MAX);
    if query.since > until {
        return Err(ApiError::invalid("`since` is later than `until`"));
    }
    let span = Span { since: query.since, until, limit, oldest: query.order == Order::Oldest };
    let peers = api.consensus.peers().others();
    let others = join_all(peers.iter().map(|peer| ask(peer, &span)));
    let (own, others) = tokio::join!(api.audit.read(span), others);
    let own = own.map_err(|error| format!("{} (cannot read its records: {error})", api.name));
    let (mut records, mut missing) = (Vec::new(), Vec::new());
    for answer in others.into_iter().chain([own]) {
        match answer {
            Ok(found) => records.extend(found),
            Err(why) => missing.push(why),
        }
    }
    // A stable sort keeps the records of one controller in their original order.
    records.sort_by_key(|record: &AuditRecord| record.at);
    if span.oldest {
        records.truncate(limit);
    } else {
        records.drain(..records.len().saturating_sub(limit));
    }
    for record in records.iter_mut().filter(|record| record.sentence.is_none()) {
        record.sentence = Some(sentence::of(record, None));
    }
    Ok(Json(Audit { records, missing }))
}

/// The records of another controller; the error has its name and the reason.
async fn ask(peer: &Peer, span: &Span) -> Result<Vec<AuditRecord>, String> {
    let name = peer.name();
    let limit = u32::try_from(span.limit).unwrap_or(u32::MAX);
    let mut request = Request::new(AuditRequest { since: Timestamp(span.since), limit });
    if span.until < u64::MAX {
        request.metadata_mut().insert(headers::AUDIT_UNTIL, MetadataValue::from(span.until));
    }
    if span.oldest {
        request.metadata_mut().insert(headers::AUDIT_OLDEST, MetadataValue::from_static("1"));
    }
    let answer = tokio::time::timeout(PEER_TIMEOUT, async { peer.client().audit(request).await }).await;
    let answer = answer.map_err(|_| format!("{name} (it does not answer)"))?;
    let reply = answer.map_err(|status| format!("{name} ({})", status.message()))?;
    // Skip records that cannot be parsed, such as those of a newer version.
    let records = reply.into_inner().records;
    Ok(records.iter().filter_map(|record| serde_json::from_slice(record).ok()).collect())
}
