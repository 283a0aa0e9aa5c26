//! Asks the kernel which user is at the other end of a loopback connection.

use std::net::SocketAddr;

use tokio::net::TcpStream;

/// The kernel lists its sockets in several steps, and can omit one if others close meanwhile.
const ATTEMPTS: usize = 3;

/// Whether the caller is a process of this process's user, or of root. An unknown caller is neither.
pub(crate) async fn is_from_own_user_or_root(connection: &TcpStream) -> bool {
    let Ok(caller) = connection.peer_addr() else { return false };
    let Ok(node) = connection.local_addr() else { return false };
    let search = tokio::task::spawn_blocking(move || (0..ATTEMPTS).find_map(|_| owner(caller, node)));
    let Ok(Some(user)) = search.await else { return false };
    user == 0 || user == rustix::process::geteuid().as_raw()
}

/// The user id of the open socket that is connected from `local` to `remote`.
fn owner(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    // An IPv6 socket can connect to an IPv4 address.
    let plain = |address: SocketAddr| (address.ip().to_canonical(), address.port());
    let tables = [procfs::net::tcp, procfs::net::tcp6];
    let mut sockets = tables.into_iter().flat_map(|read| read().unwrap_or_default());
    let socket = sockets
        .find(|socket| plain(socket.local_address) == plain(local) && plain(socket.remote_address) == plain(remote))?;

    // A socket that its process has closed has no inode, and may be listed as root's.
    (socket.inode != 0).then_some(socket.uid)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_socket_has_an_owner_until_it_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let node = listener.local_addr().unwrap();
        for host in ["127.0.0.1", "::ffff:127.0.0.1"] {
            let connection = match TcpStream::connect((host, node.port())) {
                Err(_) if host.contains(':') => continue, // This machine has no IPv6.
                connected => connected.unwrap(),
            };
            let (_accepted, caller) = listener.accept().unwrap();
            let search = || (0..ATTEMPTS).find_map(|_| owner(caller, node));
            assert_eq!(search(), Some(rustix::process::geteuid().as_raw()), "{host}");

            drop(connection);
            assert_eq!(search(), None, "{host}");
        }
    }
}
