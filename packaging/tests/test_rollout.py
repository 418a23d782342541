"""Upgrades the chart under Kubernetes's own StatefulSet controller, with real nodes as its pods."""

import signal
import time
from collections.abc import Callable

from kubelet import PODS, Kubelet
from kubernetes import Kubernetes
from processes import ROOT, CommandFailed, IsolatedTest, main, wait_for

VALUES = [
    "image.repository=synod,image.tag=v1,minReadySeconds=0,tls.clientAuth=false",
    "serviceAccount.create=true,commonLabels.team=shop,zones.enabled=true,zones.label=zone,podLabels.zone=west",
    "extraVolumes[0].name=backups,extraVolumes[0].emptyDir.medium=Memory",
    "extraVolumeMounts[0].name=backups,extraVolumeMounts[0].mountPath=/backups",
]


class Rollout(IsolatedTest):
    def setUp(self) -> None:
        super().setUp()
        self.cluster = Kubernetes(self)
        self.cluster.start_controller()
        self.kubelet = Kubelet(self.cluster)
        self.upgrade(",".join(VALUES))
        self.wait_for_tags("v1", "v1", "v1")

    def test_no_pod_stops_while_another_is_down(self) -> None:
        kubelet, pods = self.kubelet, self.kubelet.running
        pods["synod-1"].synod("table create users --partitions 4")
        self.upgrade("image.tag=v2")
        # The controller ignores this failure, so only the hook keeps synod-2 running.
        kubelet.crash("synod-0")
        self.until("the hook", lambda: "synod-2" in kubelet.hooks)
        # Longer than the timeout of one check.
        pods["synod-2"].process.child.send_signal(signal.SIGSTOP)
        self.sync_for(15)
        self.assertEqual(kubelet.stops, [])
        pods["synod-2"].process.child.send_signal(signal.SIGCONT)
        pods["synod-1"].synod("table put users 1 ann")
        self.sync_for(15)
        self.assertEqual(kubelet.stops, [])

        kubelet.broken.clear()
        self.wait_for_tags("v2", "v2", "v2")
        self.assertEqual(kubelet.stops, [("synod-2", 2), ("synod-1", 2), ("synod-0", 2)])
        self.assertIn("ann", pods["synod-0"].synod("table get users 1"))

    def test_a_broken_pod_is_repaired_alone_and_does_not_block_an_uninstall(self) -> None:
        kubelet = self.kubelet
        self.check_values()
        kubelet.crash("synod-0")
        self.assertRaisesRegex(CommandFailed, "synod-0 is not ready", self.upgrade, "image.tag=v2")
        self.upgrade("image.tag=v2,updateStrategy=OnDelete")
        self.cluster.request(f"{PODS}/synod-0", {"gracePeriodSeconds": 30}, "DELETE")
        kubelet.broken.clear()
        self.wait_for_tags("v2", "v1", "v1")
        self.assertEqual(kubelet.stops, [])

        kubelet.crash("synod-0")
        self.cluster.helm("uninstall", "synod")
        network = self.cluster.network
        network.names = {name: address for name, address in network.names.items() if "synod-peers" not in name}
        network.publish()
        self.until("the end of all pods", lambda: not kubelet.running)

    def check_values(self) -> None:
        for path in ["pods/synod-0", "serviceaccounts/synod", "services/synod"]:
            self.assertEqual(self.cluster.read("api/v1", path)["metadata"]["labels"]["team"], "shop")
        spec = self.cluster.read("api/v1", "pods/synod-0")["spec"]
        self.assertEqual(spec["serviceAccountName"], "synod")
        self.assertEqual(spec["topologySpreadConstraints"][0]["topologyKey"], "zone")
        pod = self.kubelet.running["synod-0"]
        pod.synod("backup create /backups")
        pod.synod("table create users --partitions 1")
        curl = 'curl -fsS --cacert "$SYNOD_CACERT" "$SYNOD_ENDPOINTS/console/tables"'
        wait_for("the zone", lambda: "west" in pod.exec("sh", "-c", curl))

    def upgrade(self, values: str) -> None:
        flags = ["--install", "--reuse-values", f"--set={values}"]
        self.cluster.helm("upgrade", "synod", ROOT / "packaging/helm/synod", *flags)

    def wait_for_tags(self, *tags: str) -> None:
        def images() -> list[str]:
            return [self.kubelet.running[name].spec["image"] for name in sorted(self.kubelet.ready)]

        self.until(f"ready pods with the tags {tags}", lambda: images() == [f"synod:{tag}" for tag in tags])

    def sync_for(self, seconds: int) -> None:
        end = time.monotonic() + seconds
        self.until("time to pass", lambda: time.monotonic() > end)

    def until(self, what: str, holds: Callable[[], bool]) -> None:
        def step() -> bool:
            self.kubelet.sync()
            return holds()

        wait_for(what, step)


if __name__ == "__main__":
    main()
