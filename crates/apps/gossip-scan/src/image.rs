//! Checks that a container image contains every file that its manifests reference.
//!
//! Three layouts are supported: `docker save`, the OCI image layout, and the `dir:` layout of Podman and Skopeo.

use serde::Deserialize;
use std::collections::{BTreeMap, HashSet};
use std::io;

/// The maximum manifest size that registries accept.
pub(crate) const MAX_MANIFEST: u64 = 4 << 20;
/// Files that exist only next to the top-level manifest of an image.
const MARKERS: [&str; 3] = ["oci-layout", "repositories", "version"];
/// How many problems an error lists.
const MAX_LISTED: usize = 3;

/// The files of an archive or a source. A missing file is an error of the kind `NotFound`.
pub(crate) trait Files {
    fn size(&self, path: &str) -> io::Result<u64>;
    fn read_manifest(&self, path: &str) -> io::Result<Vec<u8>>;
}

/// One image in the `manifest.json` of `docker save`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: Option<String>,
    layers: Option<Vec<String>>,
}

/// An OCI or Docker index or manifest.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    #[serde(rename = "schemaVersion")]
    _schema_version: u32,
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    /// The layers in schema 1.
    fs_layers: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    #[serde(alias = "blobSum")]
    digest: String,
    size: Option<u64>,
    #[serde(default)]
    media_type: String,
    platform: Option<Platform>,
}

#[derive(Clone, Deserialize)]
struct Platform {
    os: String,
    architecture: String,
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Manifest,
    Config,
    Layer,
}

/// A file that a manifest references.
struct Reference {
    role: Role,
    path: String,
    size: Option<u64>,
    is_encrypted: bool,
    platform: Option<Platform>,
}

/// The top-level manifest of an image.
pub(crate) struct Image<'a> {
    /// Empty, or with a trailing slash.
    folder: &'a str,
    is_oci_layout: bool,
    /// `None` if the manifest cannot be parsed.
    references: Option<Vec<Reference>>,
}

/// Whether a file has the name of an image's top-level manifest.
pub(crate) fn is_top_manifest(path: &[u8]) -> bool {
    matches!(path.rsplit(|byte| *byte == b'/').next(), Some(b"index.json" | b"manifest.json"))
}

impl<'a> Image<'a> {
    /// Returns `None` if the file belongs to something else: many programs use these file names.
    pub(crate) fn open(files: &dyn Files, path: &'a str) -> Option<Self> {
        let (folder, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        let mut this = Self { folder, is_oci_layout: name == "index.json", references: None };
        let content = files.read_manifest(path).unwrap_or_default();
        this.references = this.parse(&content);
        let is_damaged = || content.is_empty() || memchr::memmem::find(&content, b"\"Config\"").is_some();
        let has = |name: &str| files.size(&format!("{folder}{name}")).is_ok();
        (this.references.is_some() || has("oci-layout") || (is_damaged() && has("repositories"))).then_some(this)
    }

    /// Whether any other file of the image exists. If not, the manifest may be a sample in source code.
    pub(crate) fn has_other_files(&self, files: &dyn Files) -> bool {
        let markers = MARKERS.iter().map(|name| format!("{}{name}", self.folder));
        let named = self.references.iter().flatten().map(|reference| reference.path.clone());
        markers.chain(named).any(|path| files.size(&path).is_ok())
    }

    /// Fails if a file is missing, truncated or encrypted.
    pub(crate) fn check(mut self, files: &dyn Files) -> io::Result<()> {
        let mut pending = self.references.take().ok_or_else(|| io::Error::other("the image's manifest is damaged"))?;
        let mut seen = HashSet::new();
        let mut problems = BTreeMap::new();
        while let Some(reference) = pending.pop() {
            if !seen.insert((reference.path.clone(), reference.size)) {
                continue;
            }
            match self.follow(files, &reference) {
                Ok(named) => pending.extend(named),
                Err(problem) => _ = problems.insert(reference.path.clone(), self.describe(&reference, &problem)),
            }
        }
        if problems.is_empty() {
            return Ok(());
        }
        let more = problems.len().checked_sub(MAX_LISTED).filter(|more| *more > 0);
        let listed = problems.into_values().take(MAX_LISTED).chain(more.map(|more| format!("and {more} more")));
        Err(io::Error::other(format!("the image is incomplete: {}", listed.collect::<Vec<_>>().join("; "))))
    }

    /// Checks one file, and returns the files that it references.
    fn follow(&self, files: &dyn Files, reference: &Reference) -> Result<Vec<Reference>, String> {
        let unreadable = |error: io::Error| match (error.kind(), &reference.platform) {
            (io::ErrorKind::NotFound, Some(Platform { os, architecture })) => {
                format!("for {os}/{architecture} is missing (copy all platforms, or only one without the index)")
            }
            (io::ErrorKind::NotFound, None) => "is missing".to_owned(),
            _ => format!("was not read ({error})"),
        };
        let size = match files.size(&reference.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.may_omit(files, reference) => {
                return Ok(Vec::new());
            }
            size => size.map_err(unreadable)?,
        };
        match reference.size {
            Some(expected) if size != expected => return Err(format!("has {size} of {expected} bytes")),
            None if size == 0 => return Err("is empty".into()),
            _ if reference.is_encrypted => return Err("is encrypted".into()),
            _ if reference.role != Role::Manifest => return Ok(Vec::new()),
            _ => {}
        }
        self.parse(&files.read_manifest(&reference.path).map_err(unreadable)?).ok_or_else(|| "is damaged".into())
    }

    /// `docker save` keeps the index of a multi-platform image, but saves only the platforms that were pulled. Its `manifest.json`
    /// lists what it saved, and is checked separately.
    fn may_omit(&self, files: &dyn Files, reference: &Reference) -> bool {
        let lists_an_image = || {
            let content = files.read_manifest(&format!("{}manifest.json", self.folder)).unwrap_or_default();
            serde_json::from_slice::<Vec<Saved>>(&content).is_ok_and(|images| !images.is_empty())
        };
        reference.role == Role::Manifest && reference.platform.is_some() && lists_an_image()
    }

    fn describe(&self, reference: &Reference, problem: &str) -> String {
        let role = match reference.role {
            Role::Manifest => "manifest",
            Role::Config => "configuration",
            Role::Layer => "layer",
        };
        format!("{role} {} {problem}", reference.path.strip_prefix(self.folder).unwrap_or(&reference.path))
    }

    fn parse(&self, content: &[u8]) -> Option<Vec<Reference>> {
        let (text, _) = encoding_rs::UTF_8.decode_with_bom_removal(content);
        if let Ok(images) = serde_json::from_str::<Vec<Saved>>(&text) {
            let named = images.into_iter().flat_map(|Saved { config, layers }| {
                layers
                    .into_iter()
                    .flatten()
                    .map(|path| (Role::Layer, path))
                    .chain(config.map(|path| (Role::Config, path)))
            });
            return Some(named.map(|(role, path)| self.reference(role, &path)).collect());
        }
        let Manifest { manifests, config, layers, fs_layers, .. } = serde_json::from_str(&text).ok()?;
        let manifests = manifests.into_iter().flatten().map(|descriptor| (Role::Manifest, descriptor));
        let layers = layers.into_iter().chain(fs_layers).flatten().map(|descriptor| (Role::Layer, descriptor));
        let named = manifests.chain(layers).chain(config.map(|descriptor| (Role::Config, descriptor)));
        Some(named.map(|(role, descriptor)| self.blob(role, descriptor)).collect())
    }

    fn blob(&self, role: Role, Descriptor { digest, size, media_type, platform }: Descriptor) -> Reference {
        let (algorithm, hash) = digest.split_once(':').unwrap_or(("", &digest));
        let path = match role {
            _ if self.is_oci_layout => format!("blobs/{algorithm}/{hash}"),
            Role::Manifest => format!("{hash}.manifest.json"),
            Role::Config | Role::Layer => hash.to_owned(),
        };
        // An index can also list content that is not a manifest.
        let is_manifest = media_type.is_empty() || media_type.contains("manifest") || media_type.contains("index");
        let role = if role == Role::Manifest && !is_manifest { Role::Layer } else { role };
        Reference { size, is_encrypted: media_type.contains("+encrypted"), platform, ..self.reference(role, &path) }
    }

    fn reference(&self, role: Role, path: &str) -> Reference {
        let path = format!("{}{}", self.folder, normalize(path));
        Reference { role, path, size: None, is_encrypted: false, platform: None }
    }
}

/// Resolves `.` and `..`. The result never leaves the folder that the path is relative to.
pub(crate) fn normalize(path: &str) -> String {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => _ = names.pop(),
            name => names.push(name),
        }
    }
    names.join("/")
}
