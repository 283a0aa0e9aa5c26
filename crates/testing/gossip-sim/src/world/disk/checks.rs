//! Checks what a node would recover, on a copy of its disk.
//! A wrong write is thus found even if the node does not restart before it is overwritten.

use gossip_core::consensus::Recovered;
use gossip_testkit::disk::{Loss, SimFs};

use super::Disk;
use crate::faults::Fault;
use crate::invariants::{Checked, Rule, Violation, ensure};

impl Disk {
    /// Checks recovery from a power loss if the last batch removed entries.
    /// Doing so after every batch would be too slow.
    ///
    /// # Errors
    /// The node would not start, or would recover different data from what it wrote.
    pub fn check_after_sync(&mut self) -> Checked {
        if std::mem::take(&mut self.removed_entries) && !self.damaged {
            self.check_power_loss()?;
        }
        Ok(())
    }

    /// Checks recovery from a power loss, and then from corruption if that fault is enabled.
    ///
    /// # Errors
    /// As for [`Disk::check_after_sync`], or the node would accept damaged data.
    pub fn check_at_end(&mut self) -> Checked {
        if self.damaged {
            return Ok(());
        }
        let (fs, intact) = self.check_power_loss()?;
        if !self.faults.has(Fault::FlippedBit) {
            return Ok(());
        }
        fs.corrupt(&mut self.check_rng);
        let accepts_damage = self.open(&fs).is_ok_and(|opened| opened.recovered != intact);
        ensure(!accepts_damage, Rule::Disk, || "would start from a corrupt copy of its disk".into())
    }

    /// Compares recovered data with the model.
    pub(super) fn check_recovered(&self, found: &Recovered) -> Checked {
        match self.expected.as_ref().and_then(|expected| expected.difference(found)) {
            Some(difference) => Err(Violation::new(Rule::Disk, format!("recovers wrong data: {difference}"))),
            None => Ok(()),
        }
    }

    /// Returns the copy after its recovery, and its contents.
    fn check_power_loss(&mut self) -> Result<(SimFs, Recovered), Violation> {
        let fs = self.fs.copy();
        fs.set_full(false);
        fs.lose_power(&mut self.check_rng, &Loss::ALL);
        let refused =
            |why| Violation::new(Rule::Stopped, format!("fails to start although its disk is healthy: {why}"));
        let recovered = self.open(&fs).map_err(refused)?.recovered;
        self.check_recovered(&recovered)?;
        Ok((fs, recovered))
    }
}
