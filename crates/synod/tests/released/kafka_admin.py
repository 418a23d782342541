"""Stores what only Kafka's admin API can. Usage: kafka_admin.py HOST:PORT settings|rights.

`settings` runs before authentication is enabled, and `rights` afterwards.
`store/released/credentials.rs` expects these values.
"""

import socket
import struct
import sys
from collections.abc import Mapping
from concurrent.futures import Future
from importlib import import_module
from typing import Any

# The package does not export all of these names to type checkers.
admin = import_module("confluent_kafka.admin")


def store_settings(address: str) -> None:
    client = admin.AdminClient({"bootstrap.servers": address})
    [broker] = client.list_topics(timeout=60).brokers
    topics = [admin.NewTopic(name, 1, replica_assignment=[[broker]]) for name in ("shop-orders", "salaries")]
    wait(client.create_topics(topics))
    entry = admin.ConfigEntry(
        "consumer.session.timeout.ms", "50000", incremental_operation=admin.AlterConfigOpType.SET
    )
    group = admin.ConfigResource("group", "billing", incremental_configs=[entry])
    wait(client.incremental_alter_configs([group]))
    store_quota(address)


def store_quota(address: str) -> None:
    """Sends AlterClientQuotas version 0, which librdkafka lacks."""

    def string(text: str) -> bytes:
        return struct.pack(">h", len(text)) + text.encode()

    one = struct.pack(">i", 1)
    header = struct.pack(">hhi", 49, 0, 1) + string("make")
    entity = one + string("user") + string("ann")
    changes = one + string("producer_byte_rate") + struct.pack(">d?", 1e6, False)
    request = header + one + entity + changes + struct.pack("?", False)
    host, port = address.split(":")
    with socket.create_connection((host, int(port))) as broker:
        broker.sendall(struct.pack(">i", len(request)) + request)
        [error] = struct.unpack(">16xh", broker.recv(18, socket.MSG_WAITALL))
    if error:
        sys.exit(f"AlterClientQuotas failed with error {error}")


def store_rights(address: str) -> None:
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "root", "sasl.password": "secret"}
    client = admin.AdminClient({"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT"} | login)
    for mechanism in admin.ScramMechanism.SCRAM_SHA_256, admin.ScramMechanism.SCRAM_SHA_512:
        info = admin.ScramCredentialInfo(mechanism, 4096)
        credential = admin.UserScramCredentialUpsertion("ann", info, b"scram-secret")
        wait(client.alter_user_scram_credentials([credential]))
    wait(
        client.create_acls([admin.AclBinding("topic", "shop-", "prefixed", "User:ann", "*", "read", "allow")])
    )


def wait(results: Mapping[Any, Future[Any]]) -> None:
    for result in results.values():
        result.result()


if __name__ == "__main__":
    {"settings": store_settings, "rights": store_rights}[sys.argv[2]](sys.argv[1])
