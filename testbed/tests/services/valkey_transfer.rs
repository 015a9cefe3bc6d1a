//! Imports and exports of Valkey.

use std::fs;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Options, skip};

use super::create;
use super::everyday::service;

const FILL: &str = r"for i = 1, 100000 do redis.call('set', 'key:' .. i, i) end
    redis.call('set', '\0\255\n', 'binary', 'ex', 9000)
    redis.call('xadd', 'events', '1-1', 'a', 'b') redis.call('xgroup', 'create', 'events', 'mail', 0)
    redis.call('select', 15) redis.call('rpush', 'jobs', 'first', 'second')";
const DESCRIBE: &str = r"local keys, ttl = redis.call('dbsize'), redis.call('ttl', '\0\255\n')
    local group = redis.call('xinfo', 'groups', 'events')[1][2]
    redis.call('select', 15)
    return table.concat({keys, tostring(ttl > 8000), group, redis.call('lindex', 'jobs', 1)}, ' ')";
const FUNCTION: &str = "#!lua name=own\nredis.register_function('answer', function() return 42 end)";

#[test]
fn valkey_is_copied_whole_or_not_at_all() -> Result<()> {
    if !skip::root_or_skip("copies of Valkey") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
    let send = |name, words: &[&str]| service(&cluster, &[&["connect", name, "--", "-e"], words].concat())?.ok();
    let is_whole = || {
        let found = send("new", &["EVAL", DESCRIBE, "0"])? + &send("new", &["FCALL", "answer", "0"])?;
        ensure!(found == "100002 true mail second\n42\n", "{found}");
        Ok(())
    };
    let replace = |source: &[&str]| service(&cluster, &[&["import", "new", "--replace", "--yes"], source].concat());
    create(&cluster, folder.path(), &["valkey", "old"])?;
    create(&cluster, folder.path(), &["valkey", "new"])?;
    send("old", &["EVAL", FILL, "0"])?;
    send("old", &["FUNCTION", "LOAD", FUNCTION])?;
    service(&cluster, &["export", "old", &path("old.rdb")])?.ok()?;
    service(&cluster, &["export", "old", &path("old.rdb.gz")])?.ok()?;
    service(&cluster, &["import", "new", &path("old.rdb")])?.ok()?;
    is_whole()?;
    let occupied = service(&cluster, &["import", "new", &path("old.rdb")])?.failed(1)?;
    ensure!(occupied.contains("--replace"), "{occupied}");

    let whole = fs::read(path("old.rdb"))?;
    let as_utf_16 = Vec::from_iter([0xff, 0xfe].into_iter().chain(whole.iter().flat_map(|byte| [*byte, 0])));
    let log = [&whole[..], b"*3\r\n$3\r\nSET\r\n$6\r\nlogged\r\n$1\r\nx\r\n"].concat();
    for (bytes, cause) in [
        (&whole[..whole.len() / 2], "truncated"),
        (&log[..log.len() - 3], "redis-cli --rdb"),
        (b"SET a b\n", "not an RDB"),
        (&as_utf_16, "UTF-16"),
    ] {
        fs::write(path("bad.rdb"), bytes)?;
        let refused = replace(&[&path("bad.rdb")])?.failed(1)?;
        ensure!(refused.contains(cause), "{refused}");
        is_whole()?;
    }
    fs::write(path("appendonly.aof"), log)?;
    send("new", &["SET", "replaced", "y"])?;
    let done = replace(&[&path("appendonly.aof")])?.ok()?;
    ensure!(send("new", &["MGET", "logged", "replaced"])? == "x\n\n");
    let undo = done.split('`').find(|command| command.contains(" restore ")).context(done.clone())?;
    cluster.run(&Vec::from_iter(undo.split(' ').skip(1).chain(["--yes"])))?.ok()?;
    ensure!(send("new", &["MGET", "logged", "replaced"])? == "\ny\n");
    for source in [&["--from", "old"][..], &[&path("old.rdb.gz")]] {
        send("new", &["SET", "later", "1"])?;
        replace(source)?.ok()?;
        is_whole()?;
    }
    // In capitals, the CLI does not take it for the name of a service.
    let url = service(&cluster, &["url", "new"])?.ok()?.trim().replace("@new.internal", "@SERVER.INTERNAL");
    replace(&["--from", &url])?.ok()?;
    is_whole()
}
