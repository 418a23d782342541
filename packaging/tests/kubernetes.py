"""A real kube-apiserver for Helm, and the part of a kubelet that the chart's pods need."""

import base64
import json
import re
from pathlib import Path
from typing import Any

from containers import ENTRYPOINT, GATEWAY, Container, Network, new_volume
from processes import SYNOD, TOOLS, IsolatedTest, Process, get, run, wait_for

Object = dict[str, Any]

SERVER = "https://127.0.0.1:6443"
NAMESPACE = "shop"


class Kubernetes:
    def __init__(self, test: IsolatedTest) -> None:
        self.network, directory = Network(test), test.directory
        self.claims: dict[str, Path] = {}
        self.ca = directory / "apiserver.crt"
        run("openssl", "genrsa", "-out", directory / "accounts.key")
        (directory / "tokens").write_text("test,admin,1,system:masters\n")
        Process(test, SYNOD, "server", "--data", directory / "store")
        Process(
            test,
            TOOLS / "kubernetes/bin/kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=127.0.0.1",
            f"--advertise-address={GATEWAY}",
            f"--cert-dir={directory}",
            f"--token-auth-file={directory}/tokens",
            f"--service-account-key-file={directory}/accounts.key",
            f"--service-account-signing-key-file={directory}/accounts.key",
            f"--service-account-issuer={SERVER}",
            "--disable-admission-plugins=ServiceAccount",
        )
        wait_for("the API server", self.request, "/readyz")
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.request("/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
        self.helm_flags = [
            *["--kubeconfig=/dev/null", f"--namespace={NAMESPACE}", f"--kube-apiserver={SERVER}"],
            *["--kube-token=test", f"--kube-ca-file={self.ca}"],
        ]

    def start_controller(self) -> None:
        """Runs the StatefulSet controller, and the garbage collector that deletes a StatefulSet's pods."""
        config = self.ca.with_name("kubeconfig")
        settings = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": str(self.ca)}}],
            "users": [{"name": "test", "user": {"token": "test"}}],
        }
        config.write_text(json.dumps(settings))
        flags = ["--controllers=statefulset,garbagecollector", "--leader-elect=false", "--secure-port=0"]
        Process(self.network.test, TOOLS / "kubernetes/bin/kube-controller-manager", f"--kubeconfig={config}", *flags)

    def helm(self, *arguments: str | Path) -> str:
        return run(TOOLS / "containers/bin/helm", *arguments, *self.helm_flags)

    def request(self, path: str, body: Object | None = None, method: str = "POST") -> str:
        kind = "merge-patch+json" if method == "PATCH" else "json"
        data = ["-X", method, "-H", f"Content-Type: application/{kind}", "-d", json.dumps(body)] if body else []
        access = ["--cacert", str(self.ca), "--oauth2-bearer", "test"]
        return run("curl", "-sS", "--fail-with-body", *access, *data, SERVER + path)

    def read(self, api: str, path: str) -> Object:
        return dict(json.loads(self.request(f"/{api}/namespaces/{NAMESPACE}/{path}")))

    def validate(self, api: str, kind: str, body: Object) -> None:
        self.request(f"/{api}/namespaces/{NAMESPACE}/{kind}?dryRun=All&fieldValidation=Strict", body)

    def secret(self, name: str) -> dict[str, str]:
        data = self.read("api/v1", f"secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def start_pod(self, name: str, owner: Object) -> Pod:
        """Starts a pod of a StatefulSet or a Job."""
        spec = owner["spec"]["template"]["spec"]
        volumes = list(spec.get("volumes", []))
        for template in owner["spec"].get("volumeClaimTemplates", []):
            volume = template["metadata"]["name"]
            volumes.append({"name": volume, "persistentVolumeClaim": {"claimName": f"{volume}-{name}"}})
        self.validate("api/v1", "pods", {"metadata": {"name": name}, "spec": spec | {"volumes": volumes}})

        host = name
        if service := owner["spec"].get("serviceName"):
            headless = self.read("api/v1", f"services/{service}")["spec"]
            assert headless["clusterIP"] == "None" and headless["publishNotReadyAddresses"]
            assert headless["selector"].items() <= owner["spec"]["template"]["metadata"]["labels"].items()
            host = f"{name}.{service}.{NAMESPACE}.svc.cluster.local"
        return self.run_pod(host, {"metadata": {"name": name}, "spec": spec | {"volumes": volumes}})

    def run_pod(self, host: str, pod: Object) -> Pod:
        [container] = pod["spec"]["containers"]
        paths = {volume["name"]: self.volume(volume) for volume in pod["spec"]["volumes"]}
        mounts = {mount["mountPath"]: paths[mount["name"]] for mount in container.get("volumeMounts", [])}
        return Pod(self.network, host, container, mounts, self.environment(pod["metadata"], container))

    def volume(self, volume: Object) -> Path:
        path = new_volume()
        if claim := volume.get("persistentVolumeClaim"):
            return self.claims.setdefault(claim["claimName"], path)
        if secret := volume.get("secret"):
            existing = [item["metadata"]["name"] for item in self.read("api/v1", "secrets")["items"]]
            if secret.get("optional") and secret["secretName"] not in existing:
                return path
            for key, text in self.secret(secret["secretName"]).items():
                (path / key).write_text(text)
        return path

    def environment(self, metadata: Object, container: Object) -> dict[str, str]:
        env: dict[str, str] = {}
        for variable in container["env"]:
            match variable:
                case {"value": text}:
                    value = expand(text, env)
                case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
                    value = metadata["name"]
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}} if path.startswith("metadata.labels["):
                    value = metadata["labels"].get(path.split("'")[1], "")
                case {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                    value = self.secret(secret)[key]
                case _:
                    raise AssertionError(f"unsupported variable: {variable}")
            env[variable["name"]] = value
        return env


class Pod(Container):
    def __init__(
        self, network: Network, host: str, spec: Object, volumes: dict[str, Path], env: dict[str, str]
    ) -> None:
        self.spec = spec
        command = [expand(word, env) for word in spec.get("command", ENTRYPOINT) + spec["args"]]
        super().__init__(network, host, command, volumes, env)

    def probe(self, kind: str) -> str:
        request = self.spec[f"{kind}Probe"]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in self.spec["ports"]}
        return get(f"http://{self.address}:{ports[request['port']]}{request['path']}")


def expand(text: str, env: dict[str, str]) -> str:
    """Replaces `$(NAME)` as Kubernetes does, which leaves unknown names alone."""
    return re.sub(r"\$\((\w+)\)", lambda found: env.get(found[1], found[0]), text)
