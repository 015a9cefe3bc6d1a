//! Controllers that get new addresses.

use std::convert::Infallible;

use futures_util::future::join_all;

use super::*;
use crate::joining::announce_address;

impl Cluster {
    /// Stops `at` and starts it at another address. Its configuration has the original addresses of the others.
    async fn restart_elsewhere(&mut self, at: usize, at_first: &[Member]) {
        self.nodes[at].take().unwrap().shut_down().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.members[at].grpc = listener.local_addr().unwrap();
        self.start_knowing(at, at_first, listener).await;
    }

    async fn start_knowing(&mut self, at: usize, others: &[Member], listener: TcpListener) {
        let mut config = self.config(at);
        config.members = others.to_vec();
        config.members[at].grpc = self.members[at].grpc;
        self.nodes[at] = Some(Node::start(config, listener, self.fakes.clone()).await);
    }

    /// Runs the check for removal that every member runs; never returns.
    async fn stay_members(&self) -> Infallible {
        join_all(self.running().into_iter().map(|at| async move {
            let (consensus, member) = (self.consensus(at), &self.members[at]);
            consensus.membership().announce(&member.name, consensus.id(), member.grpc);
            let why = members::removed(consensus, member.grpc).await;
            panic!("{} thinks that it was removed: {why}", member.name);
        }))
        .await;
        unreachable!("there are controllers");
    }

    /// Waits until every controller sees the current addresses of all in the membership.
    async fn until_all_are_found(&self) {
        let wanted: Vec<_> = self.members.iter().map(|member| member.grpc).collect();
        let right = |at: usize| {
            let metrics = self.consensus(at).raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.nodes().map(|(_, peer)| peer.grpc).eq(wanted.iter().copied())
        };
        wait_for("the new addresses", || self.running().into_iter().all(right).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn controllers_that_moved_one_after_the_other_are_members_again_by_themselves() {
    let mut cluster = Cluster::start().await;
    let (at_first, leader) = (cluster.members.clone(), cluster.leader().await);
    // First a follower, then the leader: by then the configurations of the others have an address where nobody listens.
    for at in [(leader + 1) % 3, leader] {
        cluster.restart_elsewhere(at, &at_first).await;
        tokio::select! {
            never = cluster.stay_members() => match never {},
            () = cluster.until_all_are_found() => {}
        }
        let (through, app) = (cluster.leader().await, format!("after-{at}"));
        cluster.consensus(through).proposer().propose(create(&app)).await.unwrap();
        cluster.all_have(&[&app]).await;
    }
    // After a power cut, with outdated configurations, the membership has the addresses of the others.
    for node in &mut cluster.nodes[..3] {
        node.take().unwrap().vanish().await;
    }
    for at in 0..3 {
        let listener = wait_for_port(cluster.members[at].grpc).await;
        cluster.start_knowing(at, &at_first, listener).await;
    }
    cluster.leader().await;
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn controllers_that_all_moved_find_each_other_once_one_of_them_is_told_where_they_are() {
    let mut cluster = Cluster::start().await;
    cluster.leader().await;
    let at_first = cluster.members.clone();
    for at in 0..3 {
        cluster.restart_elsewhere(at, &at_first).await;
    }
    let told = async {
        let own = &cluster.members[0];
        let others = [cluster.members[1].grpc, cluster.members[2].grpc];
        let told = announce_address(&cluster.credentials(0), own.id, own.grpc, &others).await;
        assert!(told.iter().all(|(_, answer)| answer.is_ok()), "{told:?}");
        cluster.until_all_are_found().await;
    };
    tokio::select! {
        never = cluster.stay_members() => match never {},
        () = told => {}
    }
    cluster.shut_down().await;
}
