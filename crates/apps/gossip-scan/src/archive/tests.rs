use super::*;
use flate2::Compression;
use flate2::write::{GzEncoder, ZlibEncoder};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::io::Write;

type Members<'a> = &'a [(&'a str, &'a [u8])];

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::best());
    packed.write_all(content).expect("memory");
    packed.finish().expect("memory")
}

fn zlib(content: &[u8]) -> Vec<u8> {
    let mut packed = ZlibEncoder::new(Vec::new(), Compression::best());
    packed.write_all(content).expect("memory");
    packed.finish().expect("memory")
}

fn tar(members: Members<'_>) -> Vec<u8> {
    let mut archive = ::tar::Builder::new(Vec::new());
    for (name, content) in members {
        let mut header = ::tar::Header::new_ustar();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, *content).expect("memory");
    }
    archive.into_inner().expect("memory")
}

/// The offsets in the archive include the prefix.
fn zip_after(prefix: &[u8], members: Members<'_>) -> Vec<u8> {
    let mut file = Cursor::new(Vec::new());
    file.write_all(prefix).expect("memory");
    let mut archive = ::zip::ZipWriter::new(file);
    for (name, content) in members {
        archive.start_file(*name, ::zip::write::SimpleFileOptions::default()).expect("memory");
        archive.write_all(content).expect("memory");
    }
    archive.finish().expect("memory").into_inner()
}

fn zip(members: Members<'_>) -> Vec<u8> {
    zip_after(b"", members)
}

fn ar(members: Members<'_>) -> Vec<u8> {
    let mut archive = b"!<arch>\n".to_vec();
    for (name, content) in members {
        writeln!(archive, "{name:<48}{:<10}`", content.len()).expect("memory");
        archive.extend([content, &b"\n"[..content.len() % 2]].concat());
    }
    archive
}

/// One page whose font maps the codes 1 to 3 to "e", "t" and "x", a form value, and an attachment.
fn pdf() -> Vec<u8> {
    let stream = |more: &str, content: &[u8]| {
        let packed = zlib(content);
        let head = format!("<</Length {}/Filter/FlateDecode{more}>>\nstream\n", packed.len());
        [head.as_bytes(), &packed, b"\nendstream"].concat()
    };
    let map = "/CIDInit /ProcSet findresource begin 12 dict begin begincmap /CMapName /Map def /CMapType 2 def\n\
               1 begincodespacerange <0000> <FFFF> endcodespacerange\n\
               3 beginbfchar <0001> <0065> <0002> <0074> <0003> <0078> endbfchar\n\
               endcmap CMapName currentdict /CMap defineresource pop end end";
    let objects = [
        b"<</Type/Catalog/Pages 2 0 R>>".to_vec(),
        b"<</Type/Pages/Kids[3 0 R]/Count 1>>".to_vec(),
        b"<</Type/Page/Parent 2 0 R/Contents 4 0 R/Resources<</Font<</F 5 0 R>>>>>>".to_vec(),
        stream("", b"BT /F 9 Tf <0001> Tj 0 -9 Td [<0002> -20 <0001>] TJ 9 0 Td <00030002> Tj ET"),
        b"<</Type/Font/Subtype/Type0/Encoding/Identity-H/ToUnicode 6 0 R>>".to_vec(),
        stream("", map.as_bytes()),
        stream("/Type/EmbeddedFile", &gzip(b"text")),
        b"<</V <FEFF0074006500780074>>>".to_vec(),
    ];
    let mut file = b"%PDF-1.4\n".to_vec();
    let mut table = "xref\n0 9\n0000000000 65535 f \n".to_owned();
    for (index, object) in objects.iter().enumerate() {
        table += &format!("{:010} 00000 n \n", file.len());
        file.extend([format!("{} 0 obj\n", index + 1).as_bytes(), object, b"\nendobj\n"].concat());
    }
    let trailer = format!("{table}trailer\n<</Size 9/Root 1 0 R>>\nstartxref\n{}\n%%EOF\n", file.len());
    [file, trailer.into_bytes()].concat()
}

/// The names of the parts that have the line "text", and the error.
fn read_to_depth(archive: &[u8], depth: u32) -> (Vec<String>, Option<String>) {
    let mut names = Vec::new();
    let outcome = open(&mut &archive[..], archive.len() as u64, depth, &mut |name, content| {
        let mut bytes = Vec::new();
        content.read_to_end(&mut bytes)?;
        if bytes.split(|byte| b"\n\0 ".contains(byte)).any(|line| line == b"text") {
            names.push(name.to_owned());
        }
        Ok(())
    });
    (names, outcome.err().map(|error| error.to_string()))
}

#[track_caller]
fn expect(archive: &[u8], names: &[&str], error: Option<&str>) {
    let (seen, failure) = read_to_depth(archive, 8);
    assert_eq!(seen, names, "{failure:?}");
    assert!(error.map_or(failure.is_none(), |error| failure.iter().any(|text| text.contains(error))), "{failure:?}");
}

#[test]
fn nested_files_are_visited_with_their_names() {
    expect(b"text", &[""], None);
    expect(&gzip(b"text"), &[""], None);
    expect(&zlib(b"text"), &[""], None);
    let layer = gzip(&tar(&[("a/b", b"text")]));
    expect(&layer, &["a/b"], None);
    expect(&zip(&[("c", &layer)]), &["c!a/b"], None);
    expect(&ar(&[("debian-binary", b"2.0"), ("data.tar.gz/", &layer)]), &["data.tar.gz!a/b"], None);
    expect(&ar(&[("//", b"a long name/\n"), ("/0", b"text"), ("#1/4", b"bsd\0text")]), &["a long name", "bsd"], None);
    expect(&[tar(&[("a", b"text")]), tar(&[("b", b"text")])].concat(), &["a", "b"], None);
    expect(&pdf(), &["page 1", "object 7", "fields"], None);
}

#[test]
fn a_zip_after_a_script_is_opened() {
    // With these lengths, the signature spans the end of the first read.
    for length in 505..515 {
        let script = format!("#!/bin/sh\ntext\n{}", "#".repeat(length - 15));
        expect(&zip_after(script.as_bytes(), &[("a", b"text")]), &["", "a"], None);
        expect(&[script.as_bytes(), &zip(&[("a", b"text")])].concat(), &["", "a"], None);
    }
    expect(b"text PK\x03\x04 PK\x05\x06 are the signatures in this program, and not an archive", &[""], None);
}

#[test]
fn a_zip_member_is_checked_by_its_checksum_and_not_by_its_size() {
    let archive = zip(&[("a", b"text")]);
    let directory = memchr::memmem::find(&archive, b"PK\x01\x02").expect("a directory");
    let edited = |offset: usize, byte: u8| {
        let mut archive = archive.clone();
        archive[directory + offset] = byte;
        archive
    };
    let (flags, checksum, size) = (8, 16, 24);

    expect(&edited(size, 0), &["a"], None);
    expect(&edited(size, 9), &["a"], None);
    assert!(read_to_depth(&edited(checksum, 0), 1).1.is_some_and(|error| error.contains("checksum")));
    expect(&edited(flags, 1), &[], Some("Password"));
}

#[test]
fn compression_does_not_count_as_nesting() {
    let image = gzip(&tar(&[("layer", &gzip(&tar(&[("app.jar", &zip(&[("a", b"text")]))])))]));
    assert_eq!(read_to_depth(&image, 3), (vec!["layer!app.jar!a".to_owned()], None));
    assert!(read_to_depth(&image, 2).1.is_some_and(|error| error.contains("--max-archive-depth")));
}

#[test]
fn an_unreadable_part_does_not_hide_the_others() {
    expect(&tar(&[("a.7z", b"7z\xbc\xaf\x27\x1c"), ("b", b"text")]), &["b"], Some("a.7z: the file is packed with 7z"));
    let mut damaged = tar(&[("a", b"text"), ("b", b"text"), ("c", b"text")]);
    damaged[1_024] ^= 1;
    expect(&damaged, &["a", "", "c"], Some("damaged"));
    let packed = gzip(b"text\n");
    expect(&packed[..packed.len() - 4], &[""], Some(""));
    let archive = zip(&[("a", b"text"), ("b", b"text")]);
    expect(&archive[..archive.len() - 30], &["a", "b"], Some(""));
    let mut unsupported = archive.clone();
    let directory = memchr::memmem::find(&archive, b"PK\x01\x02").expect("a directory");
    unsupported[directory + 10] = 14;
    expect(&unsupported, &["b"], Some("a: "));
    let mut duplicate = archive.clone();
    duplicate[directory + 46] = b'b';
    expect(&duplicate, &["b"], Some("same name"));
}

#[test]
fn unsupported_formats_are_reported_but_similar_text_is_not() {
    expect(b"\x04\x22\x4d\x18 text", &[""], Some("lz4"));
    expect(b"\xed\xab\xee\xdb", &[], Some("rpm"));
    expect(b"%PDF-1.7\ntext", &[""], Some("PDF"));
    for text in ["070701 text", "hsqs text", "x^2 text"] {
        expect(text.as_bytes(), &[""], None);
    }
}

#[test]
fn bombs_are_rejected() {
    let bomb = (0..=MAX_COMPRESSION_LAYERS).fold(b"text".to_vec(), |content, _| gzip(&content));
    assert!(read_to_depth(&bomb, 8).1.is_some_and(|error| error.contains("are nested")));
    let zeros = gzip(&vec![0; 10 << 20]).repeat(30);
    let mut seen = 0;
    let outcome = open(&mut &zeros[..], zeros.len() as u64, 8, &mut |_, content| {
        seen += io::copy(content, &mut io::sink())?;
        Ok(())
    });
    assert!(outcome.is_err() && seen <= MIN_BUDGET);
}

#[test]
fn random_damage_never_panics_and_truncation_is_reported() {
    let members: Members<'_> = &[("a", b"text"), ("b", &gzip(b"text"))];
    let mut random = ChaCha8Rng::seed_from_u64(7);
    for archive in [tar(members), zip(members), ar(members), zip_after(b"#!/bin/sh\n", members), pdf()] {
        for _ in 0..300 {
            let mut damaged = archive.clone();
            for _ in 0..3 {
                damaged[random.random_range(0..archive.len())] = random.random();
            }
            read_to_depth(&damaged, 8);
        }
    }
    for archive in [&tar(members)[..1_540], &zip(members)[..50], &ar(members)[..70]] {
        assert!(read_to_depth(archive, 8).1.is_some());
    }
}

#[test]
fn data_before_and_after_an_archive_is_read() {
    let script = b"#!/bin/sh\ntext\nexit\n";
    expect(&[&script[..], &gzip(&tar(&[("a", b"text")]))].concat(), &["", "(payload)!a"], None);
    expect(&[&script[..], b"7z\xbc\xaf\x27\x1c\0"].concat(), &[""], Some("7z"));
    expect(&[zip(&[("a", b"other")]), b"text".to_vec()].concat(), &["(trailing data)"], None);
}

#[test]
fn a_tar_archive_that_is_cut_between_members_is_reported() {
    let cut = &tar(&[("a", b"text"), ("b", b"text")])[..1_024];
    expect(cut, &["a"], Some("truncated"));
    expect(&gzip(cut), &["a"], None);
    expect(&cut[..516], &["a"], None);
    expect(&cut[..515], &[], Some("damaged"));
}
