//! Disk faults that the Jepsen tier runs on its nodes.

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use gossip_check::history::Value;
use gossip_testkit::schedule::Damage;

use crate::cluster::damage::{Damaged, damage};
use crate::faults::power_loss::Disk;

/// The disk subcommands.
#[derive(Debug, Subcommand)]
pub enum DiskCommand {
    /// Create an empty disk that can lose power, and print the environment for its writers
    Create {
        /// The disk's folder
        root: PathBuf,
        /// The run's planted bug
        #[arg(long)]
        mutant: Option<String>,
    },
    /// Make each sync slower, and print how many syncs the previous setting delayed
    Delay {
        /// The disk's folder
        root: PathBuf,
        /// The delay in milliseconds
        millis: u64,
    },
    /// Discard everything that was not synced
    LosePower {
        /// The disk's folder
        root: PathBuf,
    },
    /// Damage one file in a data folder, by default with a flipped bit
    Damage {
        /// The data folder
        data: PathBuf,
        /// The offset, in thousandths of the file
        #[arg(value_parser = clap::value_parser!(u64).range(..1000))]
        at: u64,
        /// Truncate the file
        #[arg(long, group = "how")]
        cut: bool,
        /// Copy one block over another
        #[arg(long, group = "how")]
        copy: bool,
        /// Put back a block from this earlier copy of the data folder
        #[arg(long, group = "how", value_name = "FOLDER")]
        restore: Option<PathBuf>,
        /// Select a file that the node needs
        #[arg(long)]
        live: bool,
    },
}

/// Runs the command and returns its result as EDN.
pub(crate) fn run(command: DiskCommand) -> Result<Value> {
    Ok(match command {
        DiskCommand::Create { root, mutant } => {
            let environment = Disk::create(&root)?.environment(mutant.as_deref());
            Value::map(environment.into_iter().map(|(name, value)| (name, value.display().to_string())))
        }
        DiskCommand::Delay { root, millis } => Value::from(i64::try_from(Disk::at(root).delay_syncs(millis)?)?),
        DiskCommand::LosePower { root } => Disk::at(root).lose_power().map(|()| Value::Nil)?,
        DiskCommand::Damage { data, at, cut, copy, restore, live } => {
            let how = match restore {
                Some(_) => Damage::Restore { at },
                None if cut => Damage::Truncate { at },
                None if copy => Damage::Copy { at },
                None => Damage::Flip { at },
            };
            let Damaged { what, is_live } = damage(&data, &restore.unwrap_or_default(), how, live)?;
            Value::map([("what", what)]).with("live?", is_live)
        }
    })
}
