//! Operating system services: clocks, signals and TLS.

pub mod clock;
pub mod signals;
pub mod tls;
