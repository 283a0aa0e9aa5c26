//! A container image is clean only if every file that its manifests reference was read.

use crate::sandbox::{Sandbox, token};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::{Cursor, Write};

type Files = BTreeMap<String, Vec<u8>>;

fn tar(files: &Files, links: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, content.as_slice()).expect("memory");
    }
    for (name, target) in links {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        archive.append_link(&mut header, name, target).expect("memory");
    }
    archive.into_inner().expect("memory")
}

fn zip(files: &Files) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files {
        archive.start_file(name, zip::write::SimpleFileOptions::default()).expect("memory");
        archive.write_all(content).expect("memory");
    }
    archive.finish().expect("memory").into_inner()
}

fn layer(text: &str) -> Vec<u8> {
    tar(&Files::from([("file".into(), text.into())]), &[])
}

fn docker_save(text: &str) -> Files {
    let manifest = json!([{"Config": "c.json", "RepoTags": null, "Layers": ["a/layer.tar", "./b/layer.tar"]}]);
    Files::from([
        ("manifest.json".into(), manifest.to_string().into()),
        ("c.json".into(), b"{}".into()),
        ("a/layer.tar".into(), layer("first")),
        ("b/layer.tar".into(), layer(text)),
    ])
}

/// Stores a blob below `folder`, and returns its descriptor.
fn blob(files: &mut Files, folder: &str, kind: &str, content: Vec<u8>) -> Value {
    let hash = hex::encode(Sha256::digest(&content));
    let media_type = format!("application/vnd.oci.image.{kind}");
    let descriptor = json!({"mediaType": media_type, "digest": format!("sha256:{hash}"), "size": content.len()});
    files.insert(format!("{folder}{hash}"), content);
    descriptor
}

fn manifest(files: &mut Files, folder: &str, layer_kind: &str) -> Vec<u8> {
    let config = blob(files, folder, "config.v1+json", b"{}".into());
    let layers = ["first", "second"].map(|text| blob(files, folder, layer_kind, layer(text)));
    json!({"schemaVersion": 2, "config": config, "layers": layers}).to_string().into()
}

fn oci_layout(layer_kind: &str) -> Files {
    const BLOBS: &str = "blobs/sha256/";
    let index = |entry: Value| json!({"schemaVersion": 2, "manifests": [entry]}).to_string().into_bytes();
    let mut files = Files::from([("oci-layout".into(), b"{}".into())]);
    let manifest = manifest(&mut files, BLOBS, layer_kind);
    let mut manifest = blob(&mut files, BLOBS, "manifest.v1+json", manifest);
    manifest["platform"] = json!({"os": "linux", "architecture": "arm64"});
    let platforms = blob(&mut files, BLOBS, "index.v1+json", index(manifest));
    files.insert("index.json".into(), index(platforms));
    files
}

fn skopeo_folder() -> Files {
    let mut files = Files::new();
    let manifest = manifest(&mut files, "", "layer.v1.tar");
    files.insert("manifest.json".into(), manifest);
    files
}

/// Scans the files as a tar archive, a nested zip archive and a folder. Each must be incomplete for this reason, or clean.
#[track_caller]
fn expect(files: &Files, reason: Option<&str>) {
    let sandbox = Sandbox::new();
    sandbox.write("all/image.tar", tar(files, &[]));
    let nested = files.iter().map(|(name, content)| (format!("in/{name}"), content.clone())).collect();
    sandbox.write("all/nested.tar", tar(&Files::from([("image.zip".into(), zip(&nested))]), &[]));
    files.iter().for_each(|(name, content)| sandbox.write(&format!("all/folder/{name}"), content));
    let outcome = sandbox.expect("", "all", if reason.is_some() { 2 } else { 0 }, &[]);
    assert!(reason.is_none_or(|reason| outcome.stderr.matches(reason).count() == 3), "{reason:?}: {outcome:?}");
}

#[test]
fn each_missing_or_empty_file_is_reported() {
    for complete in [docker_save("second"), oci_layout("layer.v1.tar"), skopeo_folder()] {
        expect(&complete, None);
        for name in complete.keys().filter(|name| !["manifest.json", "index.json", "oci-layout"].contains(&&name[..])) {
            let mut files = complete.clone();
            files.remove(name);
            expect(&files, Some(name));
            files.insert(name.clone(), Vec::new());
            expect(&files, Some(name));
        }
    }
}

#[test]
fn docker_save_may_omit_platforms_that_were_not_pulled() {
    let mut files = oci_layout("layer.v1.tar");
    files.retain(|_, content| {
        !content.starts_with(b"{\"config\"") && !content.starts_with(b"{\"schemaVersion\":2,\"config\"")
    });
    expect(&files, Some("for linux/arm64 is missing"));
    files.extend(docker_save("second"));
    expect(&files, None);
    files.remove("a/layer.tar");
    expect(&files, Some("a/layer.tar"));
}

#[test]
fn encrypted_layers_and_damaged_indexes_are_reported() {
    expect(&oci_layout("layer.v1.tar+gzip+encrypted"), Some("is encrypted\n"));
    let mut files = oci_layout("layer.v1.tar");
    files.entry("index.json".into()).or_default().truncate(40);
    expect(&files, Some("manifest is damaged"));
}

#[test]
fn a_blob_in_an_archive_must_have_its_digest() {
    let mut files = oci_layout("layer.v1.tar");
    files.values_mut().find(|content| **content == layer("first")).expect("a layer").fill(0);
    let sandbox = Sandbox::new();
    sandbox.write("image.tar", tar(&files, &[]));
    assert!(sandbox.expect("", "image.tar", 2, &[]).stderr.contains("does not match its digest"));
}

#[test]
fn the_other_layers_are_still_scanned() {
    let sandbox = Sandbox::new();
    let mut files = docker_save(&token(1));
    files.remove("a/layer.tar");
    sandbox.write("image.tar", tar(&files, &[]));
    sandbox.expect("", "image.tar", 2, &["image.tar!b/layer.tar!file:1"]);
}

#[test]
fn a_link_counts_only_if_its_target_is_scanned() {
    let sandbox = Sandbox::new();
    let mut files = docker_save("second");
    files.remove("a/layer.tar");
    files.iter().for_each(|(name, content)| sandbox.write(&format!("folder/{name}"), content));
    sandbox.write("outside.tar", layer(&token(1)));
    std::fs::create_dir(sandbox.path("folder/a")).expect("a folder");
    for (target, code) in [("../b/layer.tar", 0), ("../../outside.tar", 2), ("layer.tar", 2)] {
        sandbox.write("image.tar", tar(&files, &[("a/layer.tar", target)]));
        sandbox.expect("", "image.tar", code, &[]);
        std::os::unix::fs::symlink(target, sandbox.path("folder/a/layer.tar")).expect("a link");
        sandbox.expect("", "folder", code, &[]);
        std::fs::remove_file(sandbox.path("folder/a/layer.tar")).expect("a link");
    }
}

#[test]
fn an_incremental_scan_notices_a_deleted_layer() {
    let sandbox = Sandbox::new();
    docker_save("second").iter().for_each(|(name, content)| sandbox.write(&format!("folder/{name}"), content));
    sandbox.expect("", "folder --results audit", 0, &[]);
    std::fs::remove_file(sandbox.path("folder/a/layer.tar")).expect("a file");
    sandbox.expect("", "folder --results audit", 2, &[]);
}

#[test]
fn other_manifests_and_samples_are_not_images() {
    let files = Files::from([
        ("manifest.json".into(), br#"{"name": "app", "icons": []}"#.into()),
        ("index.json".into(), b"[]".into()),
        ("version".into(), b"1".into()),
        ("samples/index.json".into(), oci_layout("layer.v1.tar")["index.json"].clone()),
        ("samples/manifest.json".into(), docker_save("")["manifest.json"].clone()),
    ]);
    expect(&files, None);
}
