//! The syntax of node and tenant names.

/// Checks a node name.
///
/// # Errors
/// A description of the valid form.
pub fn check_node(name: &str) -> Result<(), String> {
    check(name, 64)
}

/// Checks a tenant name. A test in `gossip-worker` keeps this consistent with the state machine's own check.
///
/// # Errors
/// A description of the valid form.
pub fn check_tenant(name: &str) -> Result<(), String> {
    check(name, 128)
}

fn check(name: &str, max_length: usize) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=max_length).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!("{name:?} must be 1 to {max_length} ASCII letters, digits and ._-"))
}
