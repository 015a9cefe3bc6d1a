use super::*;

fn saved(layers: &[&[u8]]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    let mut add = |name: &str, bytes: &[u8]| {
        let mut header = Header::new_gnu();
        header.set_size(bytes.len() as u64);
        builder.append_data(&mut header, name, bytes).unwrap();
    };
    let names: Vec<String> = (0..layers.len()).map(|at| format!("{at}/layer.tar")).collect();
    layers.iter().zip(&names).for_each(|(layer, name)| add(name, layer));
    let ids: Vec<String> = layers.iter().map(|layer| format!("sha256:{}", Digest::of(layer))).collect();
    add("c.json", serde_json::json!({ "rootfs": { "diff_ids": ids } }).to_string().as_bytes());
    add("manifest.json", serde_json::json!([{ "Config": "c.json", "Layers": names }]).to_string().as_bytes());
    builder.into_inner().unwrap()
}

fn files(archive: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let read = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
        let (mut entry, mut bytes) = (entry.unwrap(), Vec::new());
        entry.read_to_end(&mut bytes).unwrap();
        (entry.path().unwrap().display().to_string(), bytes)
    };
    Archive::new(archive).entries().unwrap().map(read).collect()
}

/// Incompressible.
fn noise(seed: u32, len: u32) -> Vec<u8> {
    (0..len).flat_map(|n| (n ^ seed).wrapping_mul(2_654_435_761).to_le_bytes()).collect()
}

#[test]
fn images_share_the_parts_of_their_common_layers() {
    let folder = tempfile::tempdir().unwrap();
    let (base, small) = (noise(1, 50_000), b"small layer".to_vec());
    let split_one = |name: &str, top: &[u8]| {
        let (bundle, parts) = (folder.path().join(name), folder.path().join(format!("{name}-parts")));
        fs::create_dir(&parts).unwrap();
        let image = saved(&[&base, top, &small]);
        let digest = split(&image[..], &bundle, &parts, Limits::NOW).unwrap().unwrap();
        assert_eq!(digest, Digest::of(&fs::read(&bundle).unwrap()));
        let there = parts_in(&parts).unwrap().into_iter();
        let there = there.map(|path| (path.file_name().unwrap().to_str().unwrap().parse().unwrap(), path));
        (SavedImage::read(&bundle).unwrap(), there.collect::<BTreeMap<Digest, PathBuf>>(), image)
    };
    let (one, one_parts, image) = split_one("one", &noise(2, 20_000));
    let (_, two_parts, _) = split_one("two", &noise(3, 20_000));
    let common: Vec<_> = one_parts.keys().filter(|digest| two_parts.contains_key(digest)).collect();
    assert_eq!((one_parts.len(), common.len()), (2, 1));
    let listed = parts_of(&folder.path().join("one")).unwrap();
    assert_eq!(listed.iter().map(|part| part.digest).collect::<BTreeSet<_>>(), one_parts.keys().copied().collect());

    let mut whole = Vec::new();
    one.write(&mut whole, &one_parts).unwrap();
    let mut restored = files(&whole);
    assert!(restored.remove(LIST).is_some());
    assert_eq!(restored, files(&image));

    assert_eq!(one.layers().count(), 3);
    let [above] = one.parts_above(1)[..] else { panic!("{:?}", one.parts) };
    let mut partly = Vec::new();
    one.write(&mut partly, &[(above.digest, one_parts[&above.digest].clone())].into()).unwrap();
    let partly = files(&partly);
    assert_eq!((partly["0/layer.tar"].len(), partly["1/layer.tar"].len()), (0, 80_000));
}

#[test]
fn a_large_layer_is_stored_in_pieces_and_written_whole() {
    let (folder, parts) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (bundle, image) = (folder.path().join("bundle"), saved(&[&noise(1, 62_501), &vec![0; 200_000]]));
    split(&image[..], &bundle, parts.path(), Limits { part: MemoryBytes(100_000), ..Limits::NOW }).unwrap().unwrap();
    let read = SavedImage::read(&bundle).unwrap();
    assert_eq!(Vec::from_iter(read.parts.iter().map(|part| part.size)), [100_000, 100_000, 50_004, 100_000, 100_000]);
    let there = read.parts_above(0).into_iter().map(|part| (part.digest, parts.path().join(part.digest.to_string())));
    let mut whole = Vec::new();
    read.write(&mut whole, &there.collect()).unwrap();
    assert!(files(&image).iter().all(|(name, bytes)| files(&whole)[name] == *bytes));
}

#[test]
fn only_layers_without_parts_on_this_host_are_read() {
    let blobs = tempfile::tempdir().unwrap();
    let bundle = blobs.path().join("bundle");
    let split = |ids: &[&str], whole| {
        let (parts, read) = (tempfile::tempdir().unwrap(), std::cell::RefCell::new(String::new()));
        let layer = |ids: &[String]| {
            let id = ids.last().unwrap();
            read.borrow_mut().push_str(id);
            fs::write(blobs.path().join("tar"), noise(id.parse().unwrap(), 40_000))?;
            File::open(blobs.path().join("tar"))
        };
        let config = serde_json::json!({ "rootfs": { "diff_ids": ids } }).to_string();
        let image = Layered {
            config: config.as_bytes(),
            layer: &layer,
            earlier: SavedImage::read(&bundle).ok(),
            blob_file: &|digest| blobs.path().join(digest.to_string()),
        };
        let digest = image.split(&bundle, parts.path(), Limits { whole, part: MemoryBytes(100_000) }).unwrap();
        let files = parts_in(parts.path()).unwrap();
        files.iter().for_each(|file| fs::rename(file, blobs.path().join(file.file_name().unwrap())).unwrap());
        (digest, read.take(), files.len())
    };
    assert_eq!(split(&["1", "2"], Limits::NOW.whole).1, "12");
    let (digest, read, parts) = split(&["1", "3", "1"], Limits::NOW.whole);
    assert_eq!((digest.is_some(), &*read, parts), (true, "3", 4));
    fs::remove_file(blobs.path().join(parts_of(&bundle).unwrap()[1].digest.to_string())).unwrap();
    assert_eq!(split(&["1", "3", "1"], Limits::NOW.whole), (digest, "1".into(), 4));
    assert_eq!(split(&["1"], MemoryBytes(10_000)).0, None, "parts that are used again count towards the limit");
}

#[test]
fn an_image_that_lacks_a_layer_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    // Without the header and the one block of the first layer.
    let image = &saved(&[b"lost", b"kept"])[1024..];
    let error = split(image, &folder.path().join("bundle"), folder.path(), Limits::NOW).unwrap_err();
    assert!(error.to_string().contains("left out its layer 0/layer.tar"), "{error}");
}

#[test]
fn an_image_beyond_the_limit_is_not_split() {
    let folder = tempfile::tempdir().unwrap();
    let image = saved(&[&noise(1, 50_000), &noise(2, 50_000)]);
    let split = |whole| {
        split(&image[..], &folder.path().join("bundle"), folder.path(), Limits { whole, ..Limits::NOW }).unwrap()
    };
    for limit in [0, 150_000, 300_000] {
        assert_eq!(split(MemoryBytes(limit)), None);
    }
    assert!(split(MemoryBytes::mib(1)).is_some());
}
