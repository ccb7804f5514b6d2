//! Operating system services: clocks, memory, signals, name resolution and an HTTP client.
//!
//! Must not depend on any layer but `wire` and `config`. The deterministic modules must not use this layer.

pub mod clock;
pub mod memory;
pub mod signals;
