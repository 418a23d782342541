"""confluent-kafka. partitions/kafka_clients/mod.rs describes the arguments and the output."""

import os
import sys
import time

from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
)

BROKERS, STOP = sys.argv[1:]


def settings(**more):
    return {
        "bootstrap.servers": BROKERS,
        "reconnect.backoff.max.ms": 500,
        **{name.replace("_", "."): value for name, value in more.items()},
    }


admin = AdminClient(settings())


def same(got, want):
    assert got == want, f"got {got}, want {want}"


def eventually(condition):
    deadline = time.monotonic() + 50
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)


def result(futures):
    (future,) = futures.values()
    return future.result()


def fails(code, call, *arguments):
    try:
        call(*arguments)
    except KafkaException as error:
        assert error.args[0].code() == code, error
    else:
        raise AssertionError(f"succeeded, want error {code}")


def partitions(topic):
    found = admin.list_topics(timeout=30).topics.get(topic)
    return len(found.partitions) if found else 0


def create(topic, count):
    result(admin.create_topics([NewTopic(topic, count)]))
    eventually(lambda: partitions(topic) == count)


def consumer(group, **more):
    more.update(auto_offset_reset="earliest", enable_auto_commit=False, fetch_wait_max_ms=100)
    return Consumer(settings(group_id=group, check_crcs=True, **more))


def poll(reader):
    messages = reader.consume(1000, 0.02)
    same([message.error() for message in messages if message.error()], [])
    return messages


def send(producer, topic, numbers, count=1, **more):
    errors = []
    more["on_delivery"] = lambda error, _: errors.append(error)
    for number in numbers:
        producer.produce(topic, f"{number:050}", partition=number % count, **more)
    producer.flush(50)
    same(errors, [None] * len(numbers))


def read(topic, count, partition=0, **more):
    """Reads at least `count` records, and on to the end of the partition."""
    reader, messages = consumer("unused", enable_partition_eof=True, **more), []
    reader.assign([TopicPartition(topic, partition, 0)])
    while (message := reader.poll(50)) is not None:
        if not message.error():
            messages.append(message)
            continue
        same(message.error().code(), KafkaError._PARTITION_EOF)
        if len(messages) >= count:
            break
    reader.close()
    return messages


def values(messages):
    return [int(message.value()) for message in messages]


def transactional(name):
    producer = Producer(settings(transactional_id=name))
    producer.init_transactions()
    return producer


def committed(group):
    asked = [ConsumerGroupTopicPartitions(group)]
    answer = result(admin.list_consumer_group_offsets(asked, require_stable=True))
    return [partition.offset for partition in answer.topic_partitions]


def pipeline():
    create("in", 3)
    create("out", 3)
    source = Producer(settings(enable_idempotence=True, batch_num_messages=2))
    sink, reader = transactional("copy"), consumer("copy", group_protocol="consumer")
    reader.subscribe(["in"])
    sent = copied = 0
    while not os.path.exists(STOP):
        send(source, "in", range(sent, sent + 30), 3)
        sent += 30
        while copied < sent:
            if not (numbers := values(poll(reader))):
                continue
            sink.begin_transaction()
            send(sink, "out", numbers, 3)
            positions = reader.position(reader.assignment())
            sink.send_offsets_to_transaction(positions, reader.consumer_group_metadata())
            sink.commit_transaction()
            copied += len(numbers)
        print("round", flush=True)
    reader.close()
    for topic in ["in", "out"]:
        for partition in range(3):
            same(values(read(topic, sent // 3, partition)), list(range(partition, sent, 3)))
    same(committed("copy"), [sent // 3] * 3)


def records():
    create("records", 1)
    headers, start = [("a", b"1"), ("a", b""), ("b", None)], int(time.time() * 1000)
    for index, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
        producer = Producer(settings(compression_type=codec, enable_idempotence=True))
        numbers = range(index * 100, index * 100 + 100)
        send(producer, "records", numbers, key="k", headers=headers, timestamp=start + index)
    for number, acks in [(500, 1), (501, 0)]:
        producer = Producer(settings(acks=acks))
        send(producer, "records", [number], key="k", headers=headers, timestamp=start + 5)
    messages = read("records", 502)
    same(values(messages), list(range(502)))
    for offset, message in enumerate(messages):
        got = message.offset(), message.key(), message.headers(), message.timestamp()[1]
        same(got, (offset, b"k", headers, start + offset // 100))
    asked = {TopicPartition("records", 0): OffsetSpec.for_timestamp(start + 3)}
    same(result(admin.list_offsets(asked)).offset, 300)


def share(name, **more):
    create(name, 4)
    producer, seen, revoked = Producer(settings(enable_idempotence=True)), [], []

    def join(on_revoke=lambda *_: None, **own):
        member = consumer(name, **more, **own)
        member.subscribe([name], on_revoke=on_revoke)
        return member

    def consume(*members):
        def step():
            for member in members:
                seen.extend(values(poll(member)))
            return all(len(member.assignment()) == 4 // len(members) for member in members)

        total = len(seen) + 40
        eventually(step)
        send(producer, name, range(total - 40, total), 4)
        eventually(lambda: step() and len(seen) >= total)
        same(sorted(seen), list(range(total)))
        for member in members:
            member.commit(asynchronous=False)

    dynamic, static = join(lambda *_: revoked.append(1)), join(group_instance_id="static")
    consume(dynamic, static)
    described = result(admin.describe_consumer_groups([name]))
    same(described.type.name, name.upper())
    same({member.group_instance_id for member in described.members}, {None, "static"})
    fails(KafkaError.NON_EMPTY_GROUP, result, admin.delete_consumer_groups([name]))
    revoked.clear()
    static.close()
    static = join(group_instance_id="static")
    consume(dynamic, static)
    same(revoked, [])
    dynamic.close()
    consume(static)
    static.close()
    same(committed(name), [30] * 4)


def classic_group():
    share("classic", heartbeat_interval_ms=200)


def consumer_group():
    share("consumer", group_protocol="consumer")


def transactions():
    create("ledger", 1)
    old, reader = transactional("ledger"), consumer("ledger")

    def begin(producer, number):
        producer.begin_transaction()
        send(producer, "ledger", [number])
        offsets = [TopicPartition("ledger", 0, number)]
        producer.send_offsets_to_transaction(offsets, reader.consumer_group_metadata())

    begin(old, 1)
    old.commit_transaction()
    begin(old, 2)
    old.abort_transaction()
    begin(old, 3)
    same(values(read("ledger", 1)), [1])
    new = transactional("ledger")
    fails(KafkaError._FENCED, old.commit_transaction)
    same(committed("ledger"), [1])
    begin(new, 4)
    new.commit_transaction()
    same(values(read("ledger", 2)), [1, 4])
    same(values(read("ledger", 4, isolation_level="read_uncommitted")), [1, 2, 3, 4])
    same(committed("ledger"), [4])
    reader.close()


def administration():
    create("admin", 1)
    fails(KafkaError.TOPIC_ALREADY_EXISTS, create, "admin", 1)
    fails(KafkaError.INVALID_REPLICATION_FACTOR, result, admin.create_topics([NewTopic("x", 1, 5)]))
    result(admin.create_partitions([NewPartitions("admin", 2)]))
    eventually(lambda: partitions("admin") == 2)
    entry = ConfigEntry("retention.ms", "3600000", incremental_operation=AlterConfigOpType.SET)
    resource = [ConfigResource("topic", "admin", incremental_configs=[entry])]
    result(admin.incremental_alter_configs(resource))
    eventually(lambda: result(admin.describe_configs(resource))[entry.name].value == entry.value)
    send(Producer(settings()), "admin", range(10))
    same(result(admin.delete_records([TopicPartition("admin", 0, 7)])).low_watermark, 7)
    same(values(read("admin", 3)), [7, 8, 9])
    result(admin.delete_topics(["admin"]))
    eventually(lambda: partitions("admin") == 0)
    result(admin.delete_consumer_groups(["ledger"]))
    same(committed("ledger"), [])


for check in [pipeline, records, classic_group, consumer_group, transactions, administration]:
    check()
    print("passed", check.__name__, flush=True)
print("all held")
