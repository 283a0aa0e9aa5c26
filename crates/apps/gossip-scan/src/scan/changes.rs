//! Finds the secrets that a commit adds.

use super::Scan;
use crate::decode;
use crate::edits::Edited;
use crate::engine::Scratch;
use crate::item::{Commit, Item, Key, REDACTED, SecretId, hex};
use crate::rules::FileContext;
use crate::source::{Blob, Blobs, ChangeSet, Stream, Versions, reason};
use crate::text;
use std::collections::{BTreeSet, HashMap};
use std::io::{self, Cursor};

impl Scan<'_> {
    pub(super) fn changes(&self, scratch: &mut Scratch, changes: ChangeSet, item: &mut Item) {
        let ChangeSet { mut revision, message, files, blobs, engine, rule_prefix } = changes;
        // Keep the secrets' text, which is needed to redact the commit's metadata.
        let scan = Scan { engine: engine.as_deref().unwrap_or(self.engine), keep_text: true, ..*self };
        let id = revision.commit.as_ref().map(|commit| commit.id.clone());
        // Commits that no allowlist mentions are all treated alike, so they can share cached results.
        let listed_id = id.as_deref().filter(|id| scan.engine.rules().names_commit(id));
        let place = FileContext { path: "", prefix: &rule_prefix, commit: listed_id };
        let message = message.map(|(name, text)| {
            let stream = Stream { size: text.len() as u64, reader: Box::new(Cursor::new(text)) };
            let message = scan.version(scratch, place, &name, || Ok(stream));
            revision.commit.iter_mut().for_each(|commit| redact_subject(commit, &message));
            message
        });
        let mut finish = |scratch: &mut Scratch, mut file: Item, blob: Option<&Blob>| {
            item.bytes += file.bytes;
            revision.commit.iter_mut().for_each(|commit| redact_secrets(commit, &file));
            if let Some(blob) = blob.filter(|_| !file.found.is_empty()) {
                scan.remove_inherited(scratch, place, blobs.as_ref(), blob, &mut file);
            }
            if !self.keep_text {
                file.found.iter_mut().for_each(|found| found.text = None);
            }
            revision.files.extend((!file.is_clean()).then_some(file));
        };
        if let Some(message) = message {
            finish(scratch, message, None);
        }
        for blob in &files {
            let file = scan.clean_edit(scratch, place, blobs.as_ref(), blob);
            let file = file.unwrap_or_else(|| scan.blob(scratch, place, blobs.as_ref(), blob));
            finish(scratch, file, Some(blob));
        }
        if engine.is_some() && !revision.files.is_empty() {
            let used: BTreeSet<&str> =
                revision.files.iter().flat_map(|file| &file.found).map(|found| found.rule.as_str()).collect();
            let rules = scan.engine.rules().iter().filter(|rule| used.contains(rule.id.as_str()));
            revision.rules.extend(rules.map(|rule| rule.info()));
        }
        // A clean commit needs no metadata.
        item.revision =
            (id.is_none() || !revision.files.is_empty() || !revision.warnings.is_empty()).then(|| Box::new(revision));
    }

    /// Returns a clean item for a modified file, if the text near its edits shows that they add no secret.
    fn clean_edit(
        &self,
        scratch: &mut Scratch,
        place: FileContext<'_>,
        blobs: &dyn Blobs,
        blob: &Blob,
    ) -> Option<Item> {
        let place = FileContext { path: &text::readable(&blob.path.0), ..place };
        let Versions { old_id, old, new } =
            (!self.engine.rules().allow(place)).then(|| blobs.both_versions(blob))??;
        let edited = Edited::new(&old, &new)?;
        let mut scanner = self.engine.scanner_with(std::mem::take(scratch));
        let is_clean = scanner.scan_path(place).is_empty()
            && !scanner.has_match_near(place, &edited, [&old_id, &blob.id])
            && !decode::may_add_secret(&mut scanner, place, &edited);
        *scratch = scanner.into_scratch();
        is_clean.then(|| {
            let mut item = Item::new(blob.path.clone());
            self.count_bytes(&mut item, new.len());
            item
        })
    }

    fn blob(&self, scratch: &mut Scratch, place: FileContext<'_>, blobs: &dyn Blobs, blob: &Blob) -> Item {
        let inputs = format!("{} {:?} {} {}", blob.id, place.commit, self.keep_context, hex(&blob.path.0));
        let mut item = Item::new(blob.path.clone());
        blobs
            .cache()
            .fill(&inputs, &mut item, |item| *item = self.version(scratch, place, &blob.path, || blobs.open(blob)));
        item
    }

    /// Scans one version of a file, and numbers the copies of each secret in it.
    fn version(
        &self,
        scratch: &mut Scratch,
        place: FileContext<'_>,
        path: &Key,
        open: impl FnOnce() -> io::Result<Stream>,
    ) -> Item {
        let mut item = Item::new(path.clone());
        if self.engine.rules().allow(FileContext { path: &text::readable(&path.0), ..place }) {
            return item;
        }
        match open() {
            Ok(stream) => self.file(scratch, place, stream, &mut item),
            Err(error) => item.skipped = Some(reason(&error)),
        }
        let mut copies = HashMap::<(String, SecretId), u32>::new();
        for found in &mut item.found {
            found.copy = *copies.entry((found.rule.clone(), found.secret)).and_modify(|copy| *copy += 1).or_default();
        }
        item
    }

    /// Removes the findings that a parent's version of the file already had.
    fn remove_inherited(
        &self,
        scratch: &mut Scratch,
        place: FileContext<'_>,
        blobs: &dyn Blobs,
        blob: &Blob,
        file: &mut Item,
    ) {
        for previous in blobs.previous(blob) {
            let old = self.blob(scratch, place, blobs, &previous);
            // If the whole file is the secret, new content is a new secret.
            let comparable = old.found.iter().filter(|found| found.start_line > 0 || previous.id == blob.id);
            let inherited: BTreeSet<_> = comparable.map(|found| (&found.rule, found.secret, found.copy)).collect();
            file.found.retain(|found| !inherited.contains(&(&found.rule, found.secret, found.copy)));
        }
    }
}

/// Truncates the subject line at its first finding. Using the position also covers secrets that appear in encoded form.
fn redact_subject(commit: &mut Commit, message: &Item) {
    let columns = message.found.iter().filter(|found| found.start_line == 1).map(|found| found.start_column);
    if let Some(column) = columns.min() {
        let before = commit.message.chars().take(column.saturating_sub(1) as usize);
        commit.message = before.chain(REDACTED.chars()).collect();
    }
}

/// Redacts the secrets of a file wherever the commit's metadata repeats them.
fn redact_secrets(commit: &mut Commit, file: &Item) {
    let secrets = file.found.iter().filter_map(|found| found.text.as_ref()).map(|text| text.secret.as_str());
    for secret in secrets.filter(|secret| !secret.is_empty()) {
        for field in [&mut commit.message, &mut commit.author, &mut commit.email] {
            if field.contains(secret) {
                *field = field.replace(secret, REDACTED);
            }
        }
    }
}
