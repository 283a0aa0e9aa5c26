//! Archives, compressed streams and PDFs. Only tar verifies a checksum before it reads what the checksum covers.

#![no_main]

use std::io::{Cursor, Write};

use flate2::write::GzEncoder;
use gossip_fuzz::zlib;
use gossip_scan::fuzz::unpack;

gossip_fuzz::target!();

const TEXT: &[u8] = b"first line\nthe marker\nlast line\n";

fn repair_tar_checksums(file: &mut [u8]) {
    let (blocks, _) = file.as_chunks_mut::<512>();
    for header in blocks.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        header[148..156].fill(b' ');
        let sum: u32 = header.iter().copied().map(u32::from).sum();
        header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    }
}

fn run(input: &[u8]) -> bool {
    let mut file = input.to_vec();
    repair_tar_checksums(&mut file);
    unpack(&file).is_ok_and(|text| text.contains("the marker"))
}

fn tar(name: &str, content: &[u8]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    archive.append_data(&mut header, name, content).and_then(|()| archive.into_inner()).expect("memory")
}

fn zip(method: zip::CompressionMethod, content: &[u8]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for name in ["a", "folder/b"] {
        archive.start_file(name, zip::write::SimpleFileOptions::default().compression_method(method)).expect("memory");
        archive.write_all(content).expect("memory");
    }
    archive.finish().expect("memory").into_inner()
}

fn ar(content: &[u8]) -> Vec<u8> {
    let header = format!("!<arch>\n{:<48}{:<10}`\n", "data/", content.len());
    [header.as_bytes(), content, &b"\n"[..content.len() % 2]].concat()
}

fn pdf() -> Vec<u8> {
    let content = "BT /F 9 Tf (the marker) Tj ET";
    let objects = [
        "<</Type/Catalog/Pages 2 0 R>>".to_owned(),
        "<</Type/Pages/Kids[3 0 R]/Count 1>>".to_owned(),
        "<</Type/Page/Parent 2 0 R/Contents 4 0 R/Resources<</Font<</F 5 0 R>>>>>>".to_owned(),
        format!("<</Length {}>>\nstream\n{content}\nendstream", content.len()),
        "<</Type/Font/Subtype/Type1/BaseFont/Courier/Encoding/WinAnsiEncoding>>".to_owned(),
    ];
    let (mut file, mut table) = ("%PDF-1.4\n".to_owned(), "xref\n0 6\n0000000000 65535 f \n".to_owned());
    for (object, number) in objects.iter().zip(1..) {
        table += &format!("{:010} 00000 n \n", file.len());
        file += &format!("{number} 0 obj\n{object}\nendobj\n");
    }
    format!("{file}{table}trailer\n<</Size 6/Root 1 0 R>>\nstartxref\n{}\n%%EOF", file.len()).into()
}

fn seeds() -> Vec<Vec<u8>> {
    let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let gzip = gzip.write_all(&tar("a", TEXT)).and_then(|()| gzip.finish()).expect("memory");
    let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    let bzip2 = bzip2.write_all(TEXT).and_then(|()| bzip2.finish()).expect("memory");
    let mut xz = lzma_rust2::XzWriter::new(Vec::new(), lzma_rust2::XzOptions::with_preset(0)).expect("memory");
    let xz = xz.write_all(TEXT).and_then(|()| xz.finish()).expect("memory");
    let zstd = ruzstd::encoding::compress_to_vec(TEXT, ruzstd::encoding::CompressionLevel::Fastest);
    vec![
        tar(&"/long".repeat(25)[1..], TEXT),
        zip(zip::CompressionMethod::Deflated, TEXT),
        zip(zip::CompressionMethod::Stored, &gzip),
        ar(&gzip),
        [&b"#!/bin/sh\nexit\n"[..], &gzip].concat(),
        pdf(),
        zlib(TEXT),
        gzip,
        bzip2,
        xz,
        zstd,
    ]
}
