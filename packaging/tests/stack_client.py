"""A user of the development stack: stack_client.py OWN-NAME OTHER-NAME.

Two of these run at once. Each leaves its name in every protocol, and waits for that of the other. The clients
follow the addresses that the node advertises, so a wrong one fails here.
"""

import os
import sys

import boto3
import consul
import redis
from processes import run, wait_for


def use_etcd(own: str, other: str) -> None:
    etcdctl = ["etcdctl", "--command-timeout=30s", "--dial-timeout=30s"]
    run(*etcdctl, f"--endpoints={os.environ['ETCD_ENDPOINTS']}", "put", own, "here")
    members = run(*etcdctl, f"--endpoints={os.environ['ETCD_ENDPOINTS']}", "member", "list")
    for advertised in members.split(", ")[4].split(","):
        wait_for("etcd", lambda url=advertised: "here" in run(*etcdctl, f"--endpoints={url}", "get", other))


def use_redis(own: str, other: str) -> None:
    url = os.environ["REDIS_URL"]
    redis.Redis.from_url(url).set(own, "here")
    cluster = redis.RedisCluster.from_url(url)
    wait_for("Redis Cluster", lambda: cluster.get(other) == b"here")
    host, port = url.removeprefix("redis://").split(":")
    sentinel = redis.Sentinel([(host, int(port))])
    if sentinel.master_for("mymaster").get(other) != b"here":
        raise AssertionError("Sentinel names another server")


def use_kafka(own: str, other: str) -> None:
    kcat = ["timeout", "60", "kcat", "-b", os.environ["KAFKA_BOOTSTRAP_SERVERS"]]
    run(*kcat, "-P", "-t", own, stdin="here\n")
    group = ["-G", own, "-o", "beginning", "-c", "1", "-X", "allow.auto.create.topics=true", other]
    wait_for("Kafka", lambda: run(*kcat, *group) == "here\n")


def use_s3(own: str, other: str) -> None:
    s3 = boto3.client("s3")
    s3.put_object(Bucket="uploads", Key=own, Body=b"here")
    wait_for("S3", lambda: s3.list_objects_v2(Bucket="uploads", Prefix=other)["KeyCount"])
    url = s3.generate_presigned_url("get_object", {"Bucket": "uploads", "Key": other})
    if run("curl", "-fsS", url) != "here":
        raise AssertionError("the object has changed")


def use_consul_dns_and_mysql(own: str, other: str) -> None:
    host, port = os.environ["CONSUL_HTTP_ADDR"].split(":")
    consul.Consul(host, int(port)).agent.service.register(own, address="192.0.2.7", port=80)
    for transport in ["+notcp", "+tcp"]:
        question = ["dig", "+short", transport, f"@{host}", "-p", "8600", f"{other}.service.consul"]
        wait_for("DNS", lambda words=question: run(*words) == "192.0.2.7\n")
    # Without shards, the port has no tables to show.
    run("mariadb-admin", "--no-defaults", "--protocol=tcp", f"--host={host}", "--port=6033", "--user=root", "ping")


if __name__ == "__main__":
    for use in [use_etcd, use_redis, use_kafka, use_s3, use_consul_dns_and_mysql]:
        use(*sys.argv[1:])
    print(f"{sys.argv[1]}: all passed")
