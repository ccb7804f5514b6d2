//! The part of ZooKeeper's client protocol that the benchmark needs.

use crate::Result;
use std::rc::Rc;

pub const CREATE: i32 = 1;
pub const GET_DATA: i32 = 4;
pub const SET_DATA: i32 = 5;
pub const GET_CHILDREN: i32 = 8;
pub const PING: i32 = 11;
pub const SET_WATCHES: i32 = 101;
pub const CLOSE_SESSION: i32 = -11;

pub const EVENT_XID: i32 = -1;
pub const PING_XID: i32 = -2;
pub const SET_WATCHES_XID: i32 = -8;

pub const NODE_EXISTS: i32 = -110;
pub const SESSION_EXPIRED: i32 = -112;
pub const SESSION_MOVED: i32 = -118;

pub const DATA_CHANGED: i32 = 3;
pub const CHILDREN_CHANGED: i32 = 4;

pub const REPLY_HEADER_BYTES: usize = 16;
/// `ClientCnxn.SET_WATCHES_MAX_LENGTH`, which counts only the paths.
const WATCH_BATCH_BYTES: usize = 128 << 10;

pub type Bytes = Rc<[u8]>;

#[derive(Default)]
pub struct Record(Vec<u8>);

impl Record {
    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn flag(self, value: bool) -> Self {
        self.raw(&[value.into()])
    }

    pub fn int(self, value: i32) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn long(self, value: u64) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn buffer(self, bytes: impl AsRef<[u8]>) -> Self {
        self.int(bytes.as_ref().len() as i32).raw(bytes.as_ref())
    }

    pub fn strings(self, strings: &[String]) -> Self {
        strings.iter().fold(self.int(strings.len() as i32), Self::buffer)
    }

    pub fn bytes(self) -> Bytes {
        self.0.into()
    }

    /// Adds the length prefix of a frame that continues with `following` more bytes.
    pub fn frame(self, following: usize) -> Bytes {
        Self::default().int((self.0.len() + following) as i32).raw(&self.0).bytes()
    }
}

pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        Ok(self.0.split_off(..count).ok_or("a frame is too short")?)
    }

    pub fn int(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.take(4)?.try_into()?))
    }

    pub fn long(&mut self) -> Result<u64> {
        Ok(u64::from_be_bytes(self.take(8)?.try_into()?))
    }

    pub fn buffer(&mut self) -> Result<&'a [u8]> {
        let length = self.int()?;
        self.take(length.try_into()?)
    }

    pub fn string(&mut self) -> Result<&'a str> {
        Ok(str::from_utf8(self.buffer()?)?)
    }
}

pub fn read(path: &str, watches: bool) -> Bytes {
    Record::default().buffer(path).flag(watches).bytes()
}

pub fn create_ephemeral(path: &str, data: &[u8]) -> Bytes {
    const ALL_PERMISSIONS: i32 = 31;
    const EPHEMERAL: i32 = 1;

    let open_acl = Record::default().int(1).int(ALL_PERMISSIONS).buffer("world").buffer("anyone");
    Record::default().buffer(path).buffer(data).raw(&open_acl.0).int(EPHEMERAL).bytes()
}

/// Encodes the data, exist and child watches of setWatches requests, in the batches of the Java client.
pub fn watch_batches(mut kinds: [&[String]; 3]) -> Vec<Bytes> {
    let mut batches = Vec::new();
    while kinds.iter().any(|paths| !paths.is_empty()) {
        let mut batch = Record::default();
        let mut bytes = 0;
        for paths in &mut kinds {
            let mut count = 0;
            while count < paths.len() && bytes < WATCH_BATCH_BYTES {
                bytes += paths[count].len();
                count += 1;
            }
            batch = batch.strings(&paths[..count]);
            *paths = &paths[count..];
        }
        batches.push(batch.bytes());
    }
    batches
}
