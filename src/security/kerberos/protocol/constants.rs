//! Assigned numbers of Kerberos and GSSAPI.

// Token ids (RFC 4121, 4.1 and 4.2.6.2).
pub const AP_REQ_TOKEN_ID: [u8; 2] = [1, 0];
pub const AP_REP_TOKEN_ID: [u8; 2] = [2, 0];
pub const WRAP_TOKEN_ID: [u8; 2] = [5, 4];

// Key usages (RFC 4120, 7.5.1, and RFC 4121, 2).
pub const AS_REQ_TIMESTAMP: i32 = 1;
pub const TICKET_REP: i32 = 2;
pub const AS_REP_ENC: i32 = 3;
pub const TGS_REQ_CHECKSUM: i32 = 6;
pub const TGS_REQ_AUTHENTICATOR: i32 = 7;
pub const TGS_REP_ENC_SESSION_KEY: i32 = 8;
pub const AP_REQ_AUTHENTICATOR: i32 = 11;
pub const AP_REP_ENC: i32 = 12;
pub const ACCEPTOR_SEAL: i32 = 22;
pub const INITIATOR_SEAL: i32 = 24;
