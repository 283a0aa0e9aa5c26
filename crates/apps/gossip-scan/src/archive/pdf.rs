//! PDF files: the text of each page, form values, and embedded files. Text in images is not recognized.

use super::{Position, Walker, member_name, spend};
use lopdf::content::Content;
use lopdf::{Dictionary, Document, Encoding, LoadOptions, Object, ObjectId, Stream};
use std::collections::{BTreeMap, HashSet};
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The size limit for a file, and for each stream. Both are held in memory.
const MAX_SIZE: usize = 256 << 20;
/// A gap between glyphs that counts as a space, in thousandths of the font size.
const WORD_GAP: f32 = 150.0;

impl Walker<'_> {
    pub(super) fn pdf(&mut self, content: &mut dyn Read, at: Position<'_>) -> io::Result<()> {
        let mut bytes = Vec::new();
        content.take(MAX_SIZE as u64).read_to_end(&mut bytes)?;
        // Scanning the raw bytes covers everything that is not compressed.
        (self.visit)(at.name, &mut bytes.as_slice().chain(content))?;
        if bytes.len() == MAX_SIZE {
            return Err(io::Error::other("the PDF is too large to read its compressed parts"));
        }
        // A bug in the PDF parser must not end the scan of other files.
        let outcome = catch_unwind(AssertUnwindSafe(|| self.pdf_parts(&bytes, at)));
        outcome.unwrap_or_else(|_| Err(io::Error::other("the PDF is damaged")))
    }

    fn pdf_parts(&mut self, bytes: &[u8], at: Position<'_>) -> io::Result<()> {
        let document = Document::load_mem_with_options(bytes, LoadOptions::with_max_decompressed_size(MAX_SIZE));
        let document = document.map_err(invalid)?;
        if document.is_encrypted() {
            return Err(io::Error::other("the PDF is encrypted"));
        }
        let mut drawn = HashSet::new();
        for (number, page) in document.get_pages() {
            let name = member_name(at, format!("page {number}").as_bytes());
            let contents = document.get_page_contents(page);
            let outcome = self.pdf_page(&document, page, &contents, &name);
            self.check(&name, outcome);
            drawn.extend(contents);
        }
        let mut strings = Vec::new();
        for (id, object) in &document.objects {
            collect_strings(object, &mut strings);
            let Object::Stream(stream) = object else { continue };
            if !drawn.contains(id) && may_hold_text(&stream.dict) {
                let name = format!("object {}", id.0);
                let outcome = self.pdf_stream(&document, stream, at, &name);
                self.check(&member_name(at, name.as_bytes()), outcome);
            }
        }
        // Strings that appear literally in the file were scanned above.
        let literal: HashSet<&[u8]> = bytes.split(|byte| b"()".contains(byte)).collect();
        strings.retain(|string| !literal.contains(string.as_bytes()));
        (self.visit)(&member_name(at, b"fields"), &mut strings.join("\n").as_bytes())
    }

    fn pdf_page(&mut self, document: &Document, page: ObjectId, contents: &[ObjectId], name: &str) -> io::Result<()> {
        let mut operations = Vec::new();
        for id in contents {
            operations.extend(self.inflate(document.get_object(*id).and_then(Object::as_stream).map_err(invalid)?)?);
            operations.push(b'\n');
        }
        self.pdf_text(document, &operations, document.get_page_fonts(page).unwrap_or_default(), name)
    }

    fn pdf_stream(&mut self, document: &Document, stream: &Stream, at: Position<'_>, name: &str) -> io::Result<()> {
        let content = self.inflate(stream)?;
        if !has_name(&stream.dict, b"Subtype", b"Form") {
            if stream.dict.has(b"Filter") || stream.dict.has_type(b"EmbeddedFile") || document.was_encrypted() {
                self.member(&mut content.as_slice(), at, name.as_bytes());
            }
            return Ok(());
        }
        let resources = dictionary(document, &stream.dict, b"Resources");
        let fonts = resources.and_then(|resources| dictionary(document, resources, b"Font")).into_iter();
        let fonts = fonts
            .flat_map(|all| all.iter().filter_map(|(key, _)| Some((key.clone(), dictionary(document, all, key)?))));
        self.pdf_text(document, &content, fonts.collect(), &member_name(at, name.as_bytes()))
    }

    fn pdf_text(
        &mut self,
        document: &Document,
        operations: &[u8],
        fonts: BTreeMap<Vec<u8>, &Dictionary>,
        name: &str,
    ) -> io::Result<()> {
        let encoding = |(key, font): (Vec<u8>, _)| {
            Some((key, Dictionary::get_font_encoding_with_limit(font, document, MAX_SIZE).ok()?))
        };
        let mut text = String::new();
        let outcome = extract_text(operations, &fonts.into_iter().filter_map(encoding).collect(), &mut text);
        (self.visit)(name, &mut text.as_bytes()).and(outcome)
    }

    fn inflate(&self, stream: &Stream) -> io::Result<Vec<u8>> {
        let limit = usize::try_from(self.budget.get()).unwrap_or(MAX_SIZE).min(MAX_SIZE);
        let content = stream.get_plain_content_with_limit(limit).map_err(invalid)?;
        spend(self.budget, content.len())?;
        Ok(content)
    }
}

fn invalid(error: lopdf::Error) -> io::Error {
    match error {
        // The library's message asks the user to report it to the library's authors.
        lopdf::Error::Unimplemented(feature) => {
            io::Error::other(format!("the PDF needs an unsupported feature: {feature}"))
        }
        _ => io::Error::other(format!("cannot read the PDF: {error}")),
    }
}

fn dictionary<'a>(document: &'a Document, parent: &'a Dictionary, key: &[u8]) -> Option<&'a Dictionary> {
    parent.get_deref(key, document).and_then(Object::as_dict).ok()
}

fn has_name(dictionary: &Dictionary, key: &[u8], name: &[u8]) -> bool {
    dictionary.get(key).and_then(Object::as_name).is_ok_and(|value| value == name)
}

/// Excludes images, font programs, and streams that the parser has already expanded.
fn may_hold_text(stream: &Dictionary) -> bool {
    let is_image = has_name(stream, b"Subtype", b"Image") || stream.has(b"BitsPerComponent");
    !(is_image || stream.has(b"Length1") || stream.has_type(b"ObjStm") || stream.has_type(b"XRef"))
}

fn collect_strings(object: &Object, strings: &mut Vec<String>) {
    match object {
        Object::String(..) => strings.extend(lopdf::decode_text_string(object)),
        Object::Array(items) => items.iter().for_each(|item| collect_strings(item, strings)),
        Object::Dictionary(items) => items.iter().for_each(|(_, item)| collect_strings(item, strings)),
        _ => {}
    }
}

/// Appends the text that a content stream draws. A new line starts where the baseline changes.
fn extract_text(operations: &[u8], fonts: &BTreeMap<Vec<u8>, Encoding<'_>>, text: &mut String) -> io::Result<()> {
    let mut font = None;
    let mut baseline = 0.0;
    let mut drawn_at = None;
    for operation in Content::decode_iter(operations) {
        let operation = operation.map_err(invalid)?;
        let operands = operation.operands.as_slice();
        let number = |index: usize| operands.get(index).and_then(|operand| operand.as_float().ok()).unwrap_or(0.0);
        let shown = match operation.operator.as_str() {
            "TJ" => operands.first().and_then(|array| array.as_array().ok()).map_or(&[][..], Vec::as_slice),
            "Tj" => operands,
            "'" | "\"" => {
                drawn_at = None;
                &operands[operands.len().saturating_sub(1)..]
            }
            other => {
                match other {
                    "Tf" => font = operands.first().and_then(|name| fonts.get(name.as_name().ok()?)),
                    "BT" => baseline = 0.0,
                    "Tm" => baseline = number(5),
                    "Td" | "TD" => baseline += number(1),
                    "T*" | "cm" => drawn_at = None,
                    // Separate text objects on one line are usually separate cells or words.
                    "ET" if !text.ends_with([' ', '\n']) => text.push(' '),
                    _ => {}
                }
                continue;
            }
        };
        if drawn_at.replace(baseline) != Some(baseline) && !text.is_empty() {
            text.push('\n');
        }
        for element in shown {
            match element {
                Object::String(bytes, _) => match font.and_then(|font| Document::decode_text(font, bytes).ok()) {
                    Some(decoded) => text.push_str(&decoded),
                    None => text.push_str(&crate::text::readable(bytes)),
                },
                gap if gap.as_float().is_ok_and(|gap| gap < -WORD_GAP) => text.push(' '),
                _ => {}
            }
        }
    }
    Ok(())
}
