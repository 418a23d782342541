//! The bit layout of an ID: timestamp, machine number and sequence number. An ID has 63 bits, so it fits a
//! signed integer in any language, and sorts by time.

use std::time::Duration;

/// The widths and order of an ID's fields. The timestamp always has the highest bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    /// The Unix time of timestamp 0.
    pub epoch_ms: u64,
    /// The resolution of the timestamp.
    pub unit_ms: u64,
    pub time_bits: u32,
    pub machine_bits: u32,
    pub sequence_bits: u32,
    /// Whether the machine number has higher bits than the sequence number.
    pub machine_first: bool,
}

/// The decoded fields of an ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parts {
    /// In the layout's units since its epoch.
    pub time: u64,
    /// The machine that generated the ID.
    pub machine: u32,
    /// Distinguishes IDs with the same timestamp and machine.
    pub sequence: u32,
}

impl Layout {
    /// Sonyflake's: 39 bits of 10 ms since September 2014, 8 of sequence, 16 of machine. 25,600 ids a second
    /// and machine, for 174 years.
    pub const SONYFLAKE: Layout = Layout {
        epoch_ms: 1_409_529_600_000,
        unit_ms: 10,
        time_bits: 39,
        machine_bits: 16,
        sequence_bits: 8,
        machine_first: false,
    };

    /// Snowflake's: 41 bits of milliseconds since November 2010, 10 of machine, 12 of sequence. 4 million ids
    /// a second and machine, for 69 years.
    pub const SNOWFLAKE: Layout = Layout {
        epoch_ms: 1_288_834_974_657,
        unit_ms: 1,
        time_bits: 41,
        machine_bits: 10,
        sequence_bits: 12,
        machine_first: true,
    };

    /// Sets the epoch, given as Unix time: Sonyflake's `StartTime`.
    #[must_use]
    pub fn since(self, epoch: Duration) -> Layout {
        Layout { epoch_ms: epoch.as_millis() as u64, ..self }
    }

    /// The number of distinct machine numbers.
    #[must_use]
    pub fn machines(&self) -> u32 {
        1 << self.machine_bits
    }

    /// Converts Unix time to a timestamp; `None` if it is out of range.
    #[must_use]
    pub fn time(&self, unix_ms: u64) -> Option<u64> {
        let time = unix_ms.checked_sub(self.epoch_ms)? / self.unit_ms;
        (time < 1 << self.time_bits).then_some(time)
    }

    /// Packs the fields into an ID.
    #[must_use]
    pub fn encode(&self, parts: Parts) -> i64 {
        let Parts { time, machine, sequence } = parts;
        let (machine, sequence) = (u64::from(machine), u64::from(sequence));
        let rest = match self.machine_first {
            true => machine << self.sequence_bits | sequence,
            false => sequence << self.machine_bits | machine,
        };
        (time << (self.machine_bits + self.sequence_bits) | rest) as i64
    }

    /// Unpacks an ID; `None` if it is not valid in this layout.
    #[must_use]
    pub fn decode(&self, id: i64) -> Option<Parts> {
        let id = u64::try_from(id).ok()?;
        let time = id >> (self.machine_bits + self.sequence_bits);
        let low = |from: u32, bits: u32| (id >> from & ((1 << bits) - 1)) as u32;
        let (machine, sequence) = match self.machine_first {
            true => (low(self.sequence_bits, self.machine_bits), low(0, self.sequence_bits)),
            false => (low(0, self.machine_bits), low(self.machine_bits, self.sequence_bits)),
        };
        (time < 1 << self.time_bits).then_some(Parts { time, machine, sequence })
    }

    /// Converts a timestamp to Unix time.
    #[must_use]
    pub fn unix_ms(&self, time: u64) -> u64 {
        self.epoch_ms + time * self.unit_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_made_up_as_sonyflake_and_snowflake_do() {
        // Sonyflake: elapsed << 24 | sequence << 16 | machine. Snowflake: .. << 22 | machine << 12 |
        // sequence.
        let parts = Parts { time: 7, machine: 0x1234, sequence: 0x56 };
        assert_eq!(Layout::SONYFLAKE.encode(parts), 7 << 24 | 0x56 << 16 | 0x1234);
        let parts = Parts { time: 7, machine: 0x3ff, sequence: 0xabc };
        assert_eq!(Layout::SNOWFLAKE.encode(parts), 7 << 22 | 0x3ff << 12 | 0xabc);
        // An id of Twitter's, of 2022-06-28 16:07:40.105 UTC.
        let parts = Layout::SNOWFLAKE.decode(1_541_815_603_606_036_480).unwrap();
        assert_eq!(Layout::SNOWFLAKE.unix_ms(parts.time), 1_656_432_460_105);
        assert_eq!((parts.machine, parts.sequence), (378, 0));
    }

    #[test]
    fn what_was_encoded_is_decoded() {
        let mut random = fastrand::Rng::with_seed(1);
        for layout in [Layout::SONYFLAKE, Layout::SNOWFLAKE] {
            for _ in 0..1000 {
                let parts = Parts {
                    time: random.u64(..1 << layout.time_bits),
                    machine: random.u32(..layout.machines()),
                    sequence: random.u32(..1 << layout.sequence_bits),
                };
                let id = layout.encode(parts);
                assert!(id >= 0);
                assert_eq!(layout.decode(id), Some(parts));
            }
            assert_eq!(layout.decode(-1), None);
            assert_eq!(layout.time(layout.epoch_ms - 1), None);
            assert_eq!(layout.time(u64::MAX), None);
        }
    }
}
