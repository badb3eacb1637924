//! Finds the place in a stream up to which the database has its messages.

use async_nats::jetstream::stream::Info;
use outbox::source::SourceError;

use super::{
    NatsSource,
    record::{self, Position},
};

impl NatsSource {
    /// Whether the position belongs to this stream, and not to an earlier one or to messages that it has lost.
    pub(super) async fn has(&self, position: Position, stream: &Info) -> Result<bool, SourceError> {
        let state = &stream.state;
        if position == Position::START {
            return Ok(true);
        }
        if position.sequence > state.last_sequence {
            return Ok(false);
        }
        Ok(match self.message_at(position.sequence).await? {
            Some(message) => Position::of(&message) == position,
            None => {
                position.sequence < state.first_sequence
                    || record::nanos(state.first_timestamp) <= position.nanos
            }
        })
    }

    /// The position of a reader that begins after this sequence number. If the message is deleted, the position gets the time of the
    /// stream's last message, which [`has`](Self::has) accepts.
    pub(super) async fn position_at(&self, sequence: u64) -> Result<Position, SourceError> {
        if sequence == 0 {
            return Ok(Position::START);
        }
        Ok(match self.message_at(sequence).await? {
            Some(message) => Position::of(&message),
            None => Position {
                sequence,
                nanos: record::nanos(self.stream_info().await?.state.last_timestamp),
            },
        })
    }

    /// Finds the last message that the database has, in a stream that has lost the stored position.
    ///
    /// A stream that loses its newest messages uses their sequence numbers again, but at later times. So a message is stored if neither its
    /// number nor its time is after the position. That could also be true in another stream to which the source has been moved, so the
    /// consumer must have acknowledged the message too.
    pub(super) async fn last_stored(
        &self,
        lost: Position,
        acknowledged: u64,
    ) -> Result<Position, SourceError> {
        let mut found = Position::START;
        let mut end = lost.sequence.min(acknowledged);
        while found.sequence < end {
            let middle = found.sequence.midpoint(end);
            let next = self.message_after(middle).await?;
            match next.as_ref().map(Position::of) {
                Some(next) if next.sequence <= end && next.nanos <= lost.nanos => found = next,
                _ => end = middle,
            }
        }
        Ok(found)
    }
}
