//! Reports the state of the service to systemd.
//!
//! Must not depend on any module but `platform`.

/// Reports a state to systemd as sd_notify(3) does, if the unit asks for that.
pub fn notify(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send_datagram(&socket, state) {
        tracing::warn!(%error, ?socket, "cannot notify systemd (NOTIFY_SOCKET)");
    }
}

/// `socket` is a path, or on Linux an abstract name after `@`.
fn send_datagram(socket: &std::ffi::OsStr, text: &str) -> std::io::Result<usize> {
    let address = super::platform::unix_address(socket)?;
    let sender = std::os::unix::net::UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(NOTIFY_TIMEOUT))?;
    sender.send_to_addr(text.as_bytes(), &address)
}

/// How long a notification may wait for systemd.
const NOTIFY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
