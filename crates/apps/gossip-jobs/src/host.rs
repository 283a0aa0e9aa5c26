//! The machine that this process runs on.

/// The host's name, or an empty text if it is unknown.
pub(crate) fn name() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}
