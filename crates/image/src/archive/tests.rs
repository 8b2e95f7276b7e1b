use futures::TryStreamExt as _;
use serde_json::json;

use crate::{
    SourceImage,
    fake::{FakeLayer, image_config, saved_image},
    host_architecture,
    source::digest_of,
};

async fn open(bytes: &[u8], architecture: &str) -> Result<(String, Vec<Vec<u8>>), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    let source = SourceImage::open(file.path(), architecture).await.map_err(|error| error.to_string())?;
    let mut layers = Vec::new();
    for layer in &source.image.layers {
        let bytes = source.read(*layer).await.unwrap().try_collect::<Vec<_>>().await.unwrap().concat();
        assert_eq!((layer.digest, layer.size), (digest_of(&bytes), bytes.len() as u64));
        layers.push(bytes);
    }
    Ok((source.config.arguments.concat(), layers))
}

#[tokio::test]
async fn saved_images_and_layouts_are_read_with_and_without_compression() {
    let run = json!({ "Cmd": ["serve"] });
    let layers = vec![FakeLayer::default().file("a", "1").finish(); 2];
    let config = image_config(&run, &layers);
    let saved = saved_image(&run, &layers);
    let list = json!([{ "Config": "c", "Layers": ["0/layer.tar", "1/layer.tar"] }]).to_string();
    let linked = FakeLayer::default().symlink("1/layer.tar", "../0/layer.tar").file("0/layer.tar", &layers[0]);
    let linked = linked.file("c", &config).file("./manifest.json", list).finish();

    let describe = |bytes: &[u8]| json!({ "digest": format!("sha256:{}", digest_of(bytes)), "size": bytes.len() });
    let manifest = json!({ "config": describe(&config), "layers": [describe(&layers[0]), describe(&layers[1])] });
    let manifest = manifest.to_string().into_bytes();
    let index = json!({ "manifests": [describe(&manifest)] }).to_string();
    let add_blob = |layout: FakeLayer, blob: &Vec<u8>| layout.file(&format!("blobs/sha256/{}", digest_of(blob)), blob);
    let layout = [&manifest, &config, &layers[0]].into_iter().fold(FakeLayer::default(), add_blob);

    for bytes in [zstd::encode_all(&saved[..], 1).unwrap(), saved, linked, layout.file("index.json", index).finish()] {
        assert_eq!(open(&bytes, host_architecture()).await, Ok(("serve".to_owned(), layers.clone())));
    }
}

#[tokio::test]
async fn other_files_are_refused_with_the_cause() {
    let layer = FakeLayer::default().file("bin/sh", "").finish();
    for (bytes, cause) in [
        (saved_image(&json!({}), std::slice::from_ref(&layer)), "but the nodes run linux/riscv64"),
        (layer, "docker export"),
        (b"FROM debian\n".repeat(100), "is not a tar"),
        (FakeLayer::default().file("manifest.json", "[]").finish(), "contains 0 images"),
        (saved_image(&json!({ "Cmd": ["x".repeat(5 << 20)] }), &[]), "exceeds 4 MiB"),
    ] {
        let why = open(&bytes, "riscv64").await.unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
}
