//! The time in a generated task ID. It is when the task is first due, which tells a lookup where its key is.

/// Adds the task's delay to the timestamp of a version 7 UUID.
pub(crate) fn with_delay(id: String, delay_ms: u64) -> String {
    match uuid_time_ms(&id).map(|time_ms| time_ms + delay_ms) {
        Some(due_ms) => format!("{:08x}-{:04x}{}", due_ms >> 16, due_ms & 0xffff, &id[13..]),
        None => id,
    }
}

/// The time in a UUID, or in the `NAME@TIME` of a schedule's or a transaction's task.
pub(crate) fn time_ms(id: &str) -> Option<u64> {
    uuid_time_ms(id).or_else(|| id.rsplit_once('@')?.1.parse().ok())
}

fn uuid_time_ms(id: &str) -> Option<u64> {
    let digits = [id.get(..8)?, id.get(9..13)?].concat();
    u64::from_str_radix(&digits, 16).ok().filter(|_| id.len() == 36)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_tells_when_its_task_is_due() {
        let id = with_delay("017f22e2-ffff-7cc3-98c4-dc0c0c07398f".into(), 2);
        assert_eq!(id, "017f22e3-0001-7cc3-98c4-dc0c0c07398f");
        let times = [id.as_str(), "nightly@17", "order-17", "aéééééééé"].map(time_ms);
        assert_eq!(times, [Some(0x017f_22e3_0001), Some(17), None, None]);
    }
}
