//! The page layout that all pages share, and the links between them.

use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use gossip_core::coordination::{RunId, TenantId};
use hyper::{StatusCode, Uri};
use maud::{DOCTYPE, Html, html};
use sha2::{Digest, Sha256};

use crate::status::cluster::ClusterView;

const STYLE: &str = include_str!("style.css");

const REFRESH_SECONDS: u32 = 5;

/// Allows nothing but the style sheet, which is identified by its hash.
pub(in crate::status) fn content_security_policy() -> &'static str {
    static POLICY: LazyLock<String> = LazyLock::new(|| {
        let hash = BASE64_STANDARD.encode(Sha256::digest(STYLE));
        format!(
            "default-src 'none'; style-src 'sha256-{hash}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        )
    });
    &POLICY
}

/// The address of the requested page. Links are relative to it, so that a proxy can serve the site under a prefix.
#[derive(Debug)]
pub(in crate::status) struct Layout<'a> {
    /// The relative path of `/`.
    root: String,
    query: &'a str,
}

impl<'a> Layout<'a> {
    pub(in crate::status) fn new(uri: &'a Uri) -> Self {
        let depth = uri.path().matches('/').count().saturating_sub(1);
        let root = if depth == 0 { "./".into() } else { "../".repeat(depth) };
        Layout { root, query: uri.query().unwrap_or_default() }
    }

    /// The value of a query parameter. It is not percent-decoded, because no valid value needs encoding.
    pub(in crate::status) fn parameter(&self, name: &str) -> Option<&'a str> {
        self.query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    /// A link to this page, with one query parameter replaced.
    pub(super) fn link_with(&self, name: &str, value: &str) -> String {
        let others = self.query.split('&').filter(|pair| !pair.is_empty() && pair.split('=').next() != Some(name));
        format!("?{}{name}={value}", others.flat_map(|pair| [pair, "&"]).collect::<String>())
    }

    pub(super) fn overview_link(&self) -> &str {
        &self.root
    }

    pub(super) fn tenant_link(&self, tenant: &TenantId) -> String {
        format!("{}?tenant={tenant}", self.root)
    }

    pub(super) fn run_link(&self, tenant: &TenantId, run: &RunId) -> String {
        if [tenant.as_str(), run.as_str()].iter().any(|name| matches!(*name, "." | "..")) {
            return format!("{}run?tenant={tenant}&run={run}", self.root);
        }
        format!("{}run/{tenant}/{run}", self.root)
    }

    /// Wraps the content of a page.
    pub(super) fn page(&self, title: &str, cluster: &ClusterView, content: Html) -> String {
        let content = html! {
            @if !cluster.status.ready {
                p.banner role="alert" {
                    @if cluster.quarantined {
                        strong { "This node's state differs from the majority's. " }
                        "It serves no clients. "
                    } @else if cluster.status.leader.is_none() {
                        strong { "No leader. " }
                        "This node cannot reach a majority, or an election is in progress. "
                    } @else {
                        strong { "This node is not ready. " }
                    }
                    "The page shows its last known state, which may be outdated."
                }
            }
            (content)
        };
        self.document(title, Some(&cluster.name), true, content)
    }

    fn document(&self, title: &str, node: Option<&str>, can_refresh: bool, content: Html) -> String {
        let is_paused = self.parameter("refresh") == Some("off");
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    @if can_refresh && !is_paused { meta http-equiv="refresh" content=(REFRESH_SECONDS); }
                    title { (title) " · gossip-rs" }
                    style { (Html::from_already_escaped_const(STYLE)) }
                }

                body {
                    header {
                        a.brand href=(self.root) { "gossip-rs" }
                        @if let Some(node) = node { span.muted { "node " (node) } }
                        @if can_refresh {
                            span.refresh.muted {
                                @if is_paused {
                                    a href=(self.link_with("refresh", "on")) { "Resume refresh" }
                                } @else {
                                    span { "Refreshes every " (REFRESH_SECONDS) " s · " }
                                    a href=(self.link_with("refresh", "off")) { "Stop refresh" }
                                }
                            }
                        }
                    }
                    main { (content) }
                }
            }
        };
        document.into_string()
    }
}

/// The page for a failed request. It reloads itself if the error may be transient.
pub(in crate::status) fn error(layout: &Layout<'_>, code: StatusCode, message: &str) -> String {
    let title = code.to_string();
    let is_transient = matches!(code, StatusCode::SERVICE_UNAVAILABLE | StatusCode::NOT_FOUND);
    layout.document(&title, None, is_transient, html! { h1 { (title) } p.card.padded { (message) } })
}
