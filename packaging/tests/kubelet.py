"""Runs the pods that the real StatefulSet controller creates, in place of a scheduler and a kubelet."""

import time

from kubernetes import NAMESPACE, Kubernetes, Object, Pod
from processes import Process

PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"


class Kubelet:
    def __init__(self, cluster: Kubernetes) -> None:
        self.cluster = cluster
        self.running: dict[str, Pod] = {}
        self.ready: set[str] = set()
        # Pods that do not start while they are in this set.
        self.broken: set[str] = set()
        self.hooks: dict[str, Process] = {}
        # Each pod that was stopped, with the number of other pods that were running then.
        self.stops: list[tuple[str, int]] = []

    def sync(self) -> None:
        """Takes the next step for every pod."""
        for pod in self.cluster.read("api/v1", "pods")["items"]:
            name = pod["metadata"]["name"]
            if "deletionTimestamp" in pod["metadata"]:
                self.terminate(name)
            elif "nodeName" not in pod["spec"]:
                # The API server gives only a scheduled pod a grace period.
                self.cluster.request(f"{PODS}/{name}/binding", {"metadata": {"name": name}, "target": {"name": "a"}})
            elif name in self.running:
                self.report(name, is_ready(self.running[name]))
            elif name not in self.broken:
                self.start(name, pod)

    def crash(self, name: str) -> None:
        self.broken.add(name)
        self.running.pop(name).power_off()
        self.report(name, False)

    def start(self, name: str, pod: Object) -> None:
        host = f"{name}.{pod['spec']['subdomain']}.{NAMESPACE}.svc.cluster.local"
        self.running[name] = self.cluster.run_pod(host, pod)

    def report(self, name: str, ready: bool) -> None:
        if ready != (name in self.ready):
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}]
            status = {"status": {"phase": "Running", "conditions": conditions}}
            self.cluster.request(f"{PODS}/{name}/status", status, "PATCH")
            self.ready ^= {name}

    def terminate(self, name: str) -> None:
        """Like a kubelet, it stops the pod when the preStop hook ends, whatever its exit code is."""
        self.ready.discard(name)
        if pod := self.running.get(name):
            if name not in self.hooks:
                command = pod.spec["lifecycle"]["preStop"]["exec"]["command"]
                self.hooks[name] = Process(self.cluster.network.test, *pod.enter, *command)
            if self.hooks[name].child.poll() is None:
                return
            del self.hooks[name], self.running[name]
            self.stops.append((name, len(self.running)))
            pod.process.stop()
        self.cluster.request(f"{PODS}/{name}", {"gracePeriodSeconds": 0}, "DELETE")


def is_ready(pod: Pod) -> bool:
    try:
        return bool(pod.probe("readiness"))
    except OSError:
        return False
