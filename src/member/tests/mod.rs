//! Scripted tests of the core with real reactors. They use no socket, file, thread or clock. A test's name begins with
//! the id of the guarantee that it checks, if there is one.

mod clients;
mod harness;
mod log_lines;
mod peers;

mod admission;
mod backlog;
mod batching;
mod catch_up;
mod client_trouble;
mod close_reasons;
mod connecting;
mod divergence;
mod expiry;
mod follower;
mod healing;
mod heavy;
mod history;
mod holding;
mod keeper;
mod leader;
mod leases;
mod lifecycle;
mod limits;
mod live;
mod local_sessions;
mod ordering;
mod oversize;
mod reactors;
mod rival_leaders;
mod sequences;
mod sessions;
mod shared_replies;
mod sickness;
mod slow_clients;
mod statistics;
mod watches;

use super::*;
use crate::consensus::zab::{LinkId, Packet, ServerId, Times, kind};
use crate::disk::{EpochFile, Epochs};
use crate::reactor::messages::{Delivery, Item};
use crate::reactor::{CloseReason, Common, LANE_MAX, Number, OUTPUT_SOFT_MAX, Reactor, Submission, Turn, Wanted};
use crate::telemetry::metrics::{self, Provider, Readings};
use crate::wire::jute::{Decode, Encode, Reader};
use crate::wire::proto::acl::AclEntry;
use crate::wire::proto::records::*;
use crate::wire::proto::session::{self, SessionId};
use crate::wire::proto::txn::{CreateKind, CreateTxn, Txn, TxnHeader, TxnRecord};
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use clients::*;
use harness::*;
use log_lines::logged;
use peers::*;
use std::sync::Arc;
