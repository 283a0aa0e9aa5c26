//! Entry points for the fuzz targets.

use gossip_proto::v1::RaftMessage;
use raft::eraftpb::Message;

use super::codec;

pub fn encode(message: Message) -> RaftMessage {
    codec::encode(message)
}

pub fn decode(message: RaftMessage, snapshot_data: Vec<u8>) -> Option<Message> {
    codec::decode(message, snapshot_data)
}
