//! macOS, a development platform.

mod control;
mod files;
mod processes;
mod sockets;
mod usage;

pub use {control::*, files::*, processes::*, sockets::*, usage::*};

pub fn os_version() -> Option<String> {
    sysinfo::System::os_version().ok()
}
