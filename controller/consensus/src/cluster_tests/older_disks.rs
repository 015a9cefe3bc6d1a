//! Controllers whose disk is put back to an image, as by a provider's snapshot.

use super::*;

impl Cluster {
    async fn power_off(&mut self, at: usize) {
        self.nodes[at].take().unwrap().vanish().await;
    }

    /// While it is off, so that its next start and its start from the image both begin the same term.
    async fn take_image(&mut self, at: usize) {
        self.power_off(at).await;
        let folders = [self.data_dir(at), self.data_dir(at).with_extension("image")];
        assert!(std::process::Command::new("cp").arg("-a").args(folders).status().unwrap().success());
        self.restart(at).await;
    }

    async fn start_from_image(&mut self, at: usize) {
        std::fs::remove_dir_all(self.data_dir(at)).unwrap();
        std::fs::rename(self.data_dir(at).with_extension("image"), self.data_dir(at)).unwrap();
        self.restart(at).await;
    }

    async fn write(&self, app: &str) {
        self.consensus(self.leader().await).proposer().propose(create(app)).await.unwrap();
        self.all_have(&[app]).await;
    }

    fn has(&self, at: usize, app: &str) -> bool {
        self.consensus(at).feed().snapshot().app(&name(app)).is_some()
    }

    /// Both have the app `late`, which the voter's image lacks. The voter is off.
    async fn voter_and_learner() -> Self {
        let mut cluster = Self::start_with(1, pontoon_core::level::NEWEST).await;
        cluster.write("first").await;
        cluster.join(false).await;
        cluster.write("early").await;
        cluster.take_image(0).await;
        cluster.write("late").await;
        cluster.power_off(0).await;
        cluster
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_from_an_image_gets_again_what_it_had_acknowledged() {
    let mut cluster = Cluster::start().await;
    cluster.write("early").await;
    let follower = (cluster.leader().await + 1) % 3;
    cluster.take_image(follower).await;
    cluster.write("late").await;
    cluster.power_off(follower).await;
    cluster.start_from_image(follower).await;
    cluster.all_have(&["late"]).await;
    cluster.write("afterwards").await;
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_from_an_image_elects_nobody_who_lacks_a_commit() {
    let mut cluster = Cluster::start().await;
    cluster.write("early").await;
    cluster.take_image(0).await;
    cluster.power_off(1).await;
    cluster.write("late").await;
    cluster.power_off(0).await;
    cluster.power_off(2).await;
    // Only the third has `late` now. It is slow to stand, and the other two are a majority.
    cluster.restart(2).await;
    let third = cluster.consensus(2).raft.clone();
    let keeping_back = pontoon_kit::spawn(async move {
        for _ in 0..3_000 {
            third.runtime_config().elect(false);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        third.runtime_config().elect(true);
    });
    cluster.start_from_image(0).await;
    cluster.restart(1).await;
    keeping_back.await.unwrap();
    cluster.all_have(&["late"]).await;
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_gets_the_newer_state_from_its_learner() {
    let mut cluster = Cluster::voter_and_learner().await;
    cluster.start_from_image(0).await;
    cluster.all_have(&["late"]).await;
    cluster.write("afterwards").await;
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_keeps_its_state_if_the_voter_has_gone_on_from_an_image() {
    let mut cluster = Cluster::voter_and_learner().await;
    cluster.power_off(1).await;
    cluster.start_from_image(0).await;
    for app in ["other", "longer", "log"] {
        cluster.write(app).await;
    }
    cluster.restart(1).await;
    let reported = || (0..2).all(|at| cluster.consensus(at).diverged() == [cluster.members[1 - at].name.clone()]);
    wait_for("both to report it", || reported().then_some(())).await;
    cluster.consensus(0).proposer().propose(create("afterwards")).await.unwrap();
    let mixed = timeout(Duration::from_secs(2), cluster.all_have(&["afterwards"])).await.is_ok();
    assert!(!mixed && cluster.has(1, "late") && !cluster.has(0, "late"));
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_from_before_the_cluster_grew_stays_apart_from_it() {
    let mut cluster = Cluster::start_with(1, pontoon_core::level::NEWEST).await;
    cluster.write("early").await;
    cluster.take_image(0).await;
    cluster.write("late").await;
    cluster.join(true).await;
    cluster.join(true).await;
    let all_vote = || (1..3).all(|at| cluster.consensus(at).members().iter().all(|one| one.role != "learner"));
    wait_for("three voters", || all_vote().then_some(())).await;
    for at in 0..3 {
        cluster.power_off(at).await;
    }
    cluster.start_from_image(0).await;
    cluster.write("other").await;
    cluster.restart(1).await;
    cluster.restart(2).await;
    wait_for("a leader of the two", || cluster.consensus(1).leadership().borrow().leader).await;
    cluster.consensus(1).proposer().propose(create("afterwards")).await.unwrap();
    assert!(timeout(Duration::from_secs(2), cluster.all_have(&["afterwards"])).await.is_err());
    cluster.consensus(0).proposer().propose(create("alone")).await.unwrap();
    assert!(cluster.has(1, "late") && !cluster.has(1, "alone"));
    cluster.shut_down().await;
}
