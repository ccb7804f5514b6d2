//! Operator interfaces: the admin server, four-letter words, the metrics endpoint and the audit log.

pub(super) mod audit_log;
pub(super) mod http;
pub(super) mod monitor;
pub(super) mod scrape;
pub(super) mod words;
