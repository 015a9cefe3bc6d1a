use super::*;
use crate::data::volumes::archive::Packer;
use crate::data::volumes::capture::Capture;

async fn unpacked(archive: &[u8]) -> io::Result<String> {
    let host = Host::new();
    feed(host.open(Transfer::Unpack { folders: folders(2), bytes: 0 }).await?, archive).await?;
    Ok(listing(&host.volume(2)))
}

async fn packed(host: &Host) -> Vec<u8> {
    host.output(Transfer::Pack { app: "shop".parse().unwrap(), folders: folders(1), stopped: false }).await.unwrap()
}

#[tokio::test]
async fn an_archive_keeps_everything_and_a_damaged_one_is_refused() {
    let host = Host::with(ODD_FILES);
    let mut archive = packed(&host).await;
    assert_eq!(unpacked(&archive).await.unwrap(), listing(&host.volume(1)));
    assert!(unpacked(&archive[..archive.len() - 1]).await.is_err() && unpacked(&[]).await.is_err());
    archive[50_000] ^= 1;
    assert!(unpacked(&archive).await.is_err());
}

#[tokio::test]
async fn its_second_part_has_only_what_has_changed() {
    let host = Host::with(
        "mkdir -p gone/deep to-link a b; for f in gone/deep/a to-link/passwd same-size to-folder a/f; do echo old >$f; done
         echo two >b/f; head -c 100000 /dev/urandom >large",
    );
    let roots = [("data".to_owned(), host.volume(1))].into();
    let (capture, mut packer, mut archive) =
        (Capture { roots: &roots, scratch: host.folder.path() }, Packer::default(), Vec::new());
    packer.write(capture.rough().unwrap(), &mut archive).unwrap();
    let first = archive.len();
    host.sh("rm -r gone to-link to-folder; ln -s elsewhere to-link; mkdir to-folder; echo new | tee same-size to-folder/a; mv a c; mv b a");
    packer.write(capture.rough().unwrap(), &mut archive).unwrap();
    assert!(archive.len() - first < 10_000);
    assert_eq!(unpacked(&archive).await.unwrap(), listing(&host.volume(1)));
}

async fn imported(host: &Host, script: &str, outside_links: bool) -> io::Result<String> {
    host.sh(script);
    let (target, archive) = (Host::new(), std::fs::read(host.volume(1).join("../archive")).unwrap());
    let import = Transfer::Import { folder: folders(2)["data"].clone(), to_servo_user: false, outside_links };
    let result = feed(target.open(import).await?, &archive).await;
    assert_eq!(target.volume(2).exists(), result.is_ok());
    result.map(|()| listing(&target.volume(2)))
}

#[tokio::test]
async fn archives_of_gnu_tar_are_imported_whole() {
    let host = Host::with(ODD_FILES);
    let refused = imported(&host, "tar --xattrs -cf ../archive .", true).await.unwrap_err();
    assert!(refused.to_string().contains("--format=gnu"), "{refused}");
    host.sh(r#"rm odd*; python3 -c 'import os; os.removexattr("sparse", "user.lines")'"#);
    for compression in ["", "--gzip"] {
        let script = format!("tar --xattrs {compression} -cf ../archive .");
        assert_eq!(imported(&host, &script, true).await.unwrap(), listing(&host.volume(1)));
    }
    let implied = imported(&host, "tar -cSf ../archive shared/tool sparse", false).await.unwrap();
    assert!(implied.contains("./shared/tool f 6755") && implied.contains("./sparse has holes"), "{implied}");
}

#[tokio::test]
async fn a_bad_archive_is_refused_and_writes_nothing() {
    let host = Host::with(
        "mkdir ../other d; ln -s ../other link; ln -s .. d/up; ln -s up/../other d/far; echo 1 | tee one two >../other/f; mkfifo pipe",
    );
    for (script, allows_links, why) in [
        ("tar -cf ../archive link", false, "lead out of the volume"),
        ("tar -cf ../archive d", false, "lead out of the volume"),
        ("tar -cf ../archive link link/f", true, "outside the volume"),
        ("tar -cf ../archive d d/far/f", true, "outside the volume"),
        ("tar -cPf ../archive ../other/f", true, "outside the volume"),
        ("tar -cf ../archive pipe", true, "a device or a pipe"),
        ("tar -c one two | head -c 1024 >../archive", true, "cut off"),
        ("tar -c one two | head -c 513 >../archive", true, "damaged"),
        ("tar -cz one two | head -c -4 >../archive", true, ""),
        ("(tar -c one; tar -c two) >../archive", true, "continues after its end"),
        ("seq 1000 >../archive", true, "no tar archive"),
        ("printf 'PK\\3\\4' >../archive", true, "a zip archive"),
        (": >../archive", true, "empty"),
    ] {
        let error = imported(&host, script, allows_links).await.expect_err(script).to_string();
        assert!(error.contains(why), "{script}: {error}");
    }
}
