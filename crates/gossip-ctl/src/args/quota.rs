//! The flags of `gossipctl quota`.

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};

use crate::parse;

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Change quotas. Lowering one deletes nothing
    Set(SetQuota),
}

// The tenant is not taken from --tenant, whose default would choose the scope unnoticed.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("scope").required(true))]
#[command(group = ArgGroup::new("amounts").required(true).multiple(true))]
pub struct SetQuota {
    /// Change this tenant's quotas
    #[arg(value_name = "TENANT", group = "scope", value_parser = NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// Change the quotas of every tenant that has none of its own
    #[arg(long, group = "scope")]
    pub every_tenant: bool,
    /// Change the limit on the size of all runs
    #[arg(long, group = "scope", conflicts_with_all = ["shards", "runs"])]
    pub cluster: bool,
    /// A size such as 512MiB or 2GB, or `default`
    #[arg(long, value_name = "SIZE", group = "amounts", value_parser = parse::byte_quota)]
    pub bytes: Option<u64>,
    /// A number, or `default`
    #[arg(long, value_name = "N", group = "amounts", value_parser = parse::quota)]
    pub shards: Option<u64>,
    /// A number, or `default`
    #[arg(long, value_name = "N", group = "amounts", value_parser = parse::quota)]
    pub runs: Option<u64>,
}
