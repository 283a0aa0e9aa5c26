use super::*;
use crate::git::{command, records, run};
use crate::item::from_hex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::fmt::Write;
use std::path::PathBuf;

fn git(folder: &Path, args: &str, input: &[u8]) -> Vec<u8> {
    run(command().env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(folder).args(args.split(' ')), input).expect(args)
}

/// A bare repository with one pack, in which a file of `lines` lines has a delta chain.
fn repository(format: &str, lines: u32) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut text: Vec<String> = (0..lines).map(|_| format!("{}\n", random.random::<u64>())).collect();
    let mut script = String::new();
    for _ in 0..20 {
        text[random.random_range(0..lines) as usize] = format!("{}\n", random.random::<u64>());
        _ = writeln!(script, "commit refs/heads/main\ncommitter me <me> 1 +0000\ndata 0");
        _ = writeln!(script, "M 644 inline empty\ndata 0\nM 644 inline file\ndata <<END\n{}END", text.concat());
    }
    script.push_str("tag one\nfrom refs/heads/main\ntagger me <me> 1 +0000\ndata 0\n");
    git(folder.path(), &format!("init --bare --object-format={format}"), b"");
    git(folder.path(), "-c fastimport.unpackLimit=0 fast-import", script.as_bytes());
    folder
}

fn pack_file(folder: &Path, extension: &str) -> PathBuf {
    let first = fs::read_dir(folder.join("objects/pack")).expect("a folder").flatten().next().expect("a pack");
    first.path().with_extension(extension)
}

/// The id, type and content of every object, according to git.
fn objects(folder: &Path) -> Vec<(Vec<u8>, String, Vec<u8>)> {
    let output = git(folder, "cat-file --batch-all-objects --batch", b"");
    let mut rest = output.as_slice();
    let mut objects = Vec::new();
    while let Some(header) = records(rest, b'\n').next() {
        let words: Vec<&str> = std::str::from_utf8(header).expect("a header").split(' ').collect();
        let (content, after) = rest[header.len() + 1..].split_at(words[2].parse().expect("a size"));
        objects.push((from_hex(words[0]).expect("an id"), words[1].to_owned(), content.to_vec()));
        rest = &after[1..];
    }
    objects
}

#[track_caller]
fn expect_all(folder: &Path) {
    let packs = Packs::open(&folder.join("objects"));
    let objects = objects(folder);
    assert!(objects.len() > 60);
    for (id, kind, content) in objects {
        let found = packs.read(&id).expect("a packed object");
        assert!(format!("{:?}", found.0).to_lowercase() == kind && found.1 == content);
        assert!(packs.read(&vec![id[0]; id.len()]).is_none());
    }
}

#[test]
fn objects_equal_those_that_git_reads() {
    for format in ["sha1", "sha256"] {
        // A copy of 64 KiB has its own encoding.
        let folder = repository(format, 8_000);
        let folder = folder.path();
        expect_all(folder);
        git(folder, "-c repack.useDeltaBaseOffset=false repack -adf", b"");
        expect_all(folder);
        // Stores all but the first offset in 64 bits.
        let index = pack_file(folder, "idx");
        fs::remove_file(&index).expect("an index");
        git(
            folder,
            &format!(
                "index-pack --index-version=2,12 objects/pack/{}",
                index.with_extension("pack").file_name().expect("a name").display()
            ),
            b"",
        );
        expect_all(folder);
    }
}

#[test]
fn a_large_index_is_bisected() {
    let ids: Vec<[u8; 20]> = (0..1_000u128)
        .map(|number| [&[0; 4][..], &(number * 2).to_be_bytes()].concat().try_into().expect("20 bytes"))
        .collect();
    let offsets: Vec<u8> = (0..1_000u32).flat_map(u32::to_be_bytes).collect();
    let counts = 1_000u32.to_be_bytes().repeat(256);
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, [b"\xfftOc\0\0\0\x02", &counts[..], &ids.concat(), &[0; 4_000], &offsets].concat())
        .expect("a file");
    let index = Index::open(file.path()).expect("an index");
    for (mut id, offset) in ids.into_iter().zip(0..) {
        assert_eq!(index.offset(&id), Some(offset));
        id[19] += 1;
        assert_eq!(index.offset(&id), None);
    }
}

#[test]
fn random_damage_never_panics_or_changes_content() {
    let folder = repository("sha1", 30);
    let objects = objects(folder.path());
    let copy = tempfile::tempdir().expect("a folder");
    fs::create_dir(copy.path().join("pack")).expect("a folder");
    let mut random = ChaCha8Rng::seed_from_u64(7);
    for round in 0..200 {
        let damaged = ["idx", "pack"][round % 2];
        for extension in ["idx", "pack"] {
            let mut bytes = fs::read(pack_file(folder.path(), extension)).expect("a file");
            let at = random.random_range(0..bytes.len());
            match round % 8 {
                _ if extension != damaged => {}
                0 | 1 => bytes.truncate(at),
                _ => bytes[at] = random.random(),
            }
            fs::write(copy.path().join("pack/a").with_extension(extension), bytes).expect("a file");
        }
        let packs = Packs::open(copy.path());
        assert!(
            objects.iter().all(|(id, _, content)| packs.read(id).is_none_or(|found| found.1 == *content)),
            "{round}"
        );
    }
}

#[test]
fn random_deltas_never_panic() {
    let mut random = ChaCha8Rng::seed_from_u64(7);
    assert_eq!(delta::apply(b"base", b"\x04\x03\x91\x01\x02\x01k"), Some(b"ask".to_vec()));
    for _ in 0..20_000 {
        let mut instructions = b"\x04\x03\x91\x01\x02\x01k\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff".to_vec();
        (0..3).for_each(|_| instructions[random.random_range(0..8)] = random.random());
        delta::apply(b"base", &instructions[..random.random_range(0..18)]);
    }
}
