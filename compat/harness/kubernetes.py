"""A Kubernetes cluster, and namespaces in it for releases of the chart."""

import contextlib
import json
import uuid

import yaml

from .paths import COMPAT, ROOT
from .process import run
from .waiting import wait_until

CHART = ROOT / "packages/helm"
ROLLOUT_TIMEOUT = 300


class Kubernetes:
    """The cluster of KUBECONFIG. `image` is the repository of Ottla's image there."""

    # What a command needs before it, so that it reaches the cluster.
    prefix = ()

    def __init__(self, image):
        self.image = image


class LocalKubernetes(Kubernetes):
    """A cluster with one node, which runs as long as its `with` block."""

    def __init__(self, dir):
        super().__init__("localhost/ottla")
        self.dir = dir
        self.script = ["env", f"KUBE_STATE={dir}", COMPAT / "local-kubernetes"]
        self.prefix = [*self.script, "exec"]

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            run(self.script, "up")
            on_failure.pop_all()
        return self

    def __exit__(self, *_):
        run(self.script, "down")

    def load(self, archive):
        run(self.script, "load", archive)

    @contextlib.contextmanager
    def late_dns(self, seconds):
        (self.dir / "dns-delay").write_text(str(seconds))
        try:
            yield
        finally:
            (self.dir / "dns-delay").write_text("0")


class Namespace:
    """A namespace that admits only `restricted` pods. Commands run in `dir`, and have it as their default."""

    def __init__(self, kubernetes, dir):
        self.name = f"ottla-test-{uuid.uuid4().hex[:6]}"
        self.dir = dir
        self.image = kubernetes.image
        self.config = dir / "kubeconfig"
        self.config.touch(0o600)
        self.config.write_text(run(kubernetes.prefix, "kubectl config view --minify --flatten").stdout)
        self.prefix = [*kubernetes.prefix, "env", f"KUBECONFIG={self.config}"]

    def __enter__(self):
        self.kubectl("config set-context --current --namespace", self.name)
        self.kubectl("create namespace", self.name)
        self.kubectl("label namespace", self.name, "pod-security.kubernetes.io/enforce=restricted")
        return self

    def __exit__(self, *_):
        self.kubectl("delete namespace", self.name)
        self.config.unlink()

    def run(self, *command, **options):
        return run(self.prefix, *command, cwd=self.dir, timeout=2 * ROLLOUT_TIMEOUT, **options).stdout

    def kubectl(self, *args, **options):
        return self.run("kubectl", *args, **options)

    def get(self, *args):
        return json.loads(self.kubectl("get --output json", *args))

    def set_secret(self, name, data):
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
        self.kubectl("apply --filename -", input=json.dumps(secret))

    def deploy(self, values, options="--wait --wait-for-jobs", reuse="--reuse-values"):
        """Installs the release `ottla`, or changes these of its values. Returns what Helm prints."""
        command = f"helm upgrade --install {reuse} --values - --set image.repository={self.image} ottla"
        return self.run(command, CHART, options, input=json.dumps(values))

    def sync(self, values, others=(), wait=True):
        """Renders and applies the chart and further objects as Argo CD does, to which an install is like an upgrade."""
        command = f"helm template --skip-tests --values - --set image.repository={self.image} --namespace {self.name}"
        objects = list(filter(None, yaml.safe_load_all(self.run(command, "ottla", CHART, input=json.dumps(values)))))
        self._run_hooks(objects, "pre")
        ordinary = [item for item in objects if not _annotation(item, "hook")]
        self.kubectl("apply --filename -", input=yaml.dump_all([*others, *ordinary]))
        names = {item["metadata"]["name"] for item in ordinary}
        for service in self.get("services --selector app.kubernetes.io/instance=ottla")["items"]:
            if service["metadata"]["name"] not in names:
                self.kubectl("delete service", service["metadata"]["name"])
        if wait:
            self.wait_for_rollout()
            self.kubectl("rollout status deploy/ottla-admin")
            self._run_hooks(objects, "post")

    def _run_hooks(self, objects, phase):
        hooks = [item for item in objects if f"{phase}-" in _annotation(item, "hook")]
        for hook in sorted(hooks, key=lambda item: int(_annotation(item, "hook-weight") or 0)):
            job = f"job/{hook['metadata']['name']}"
            self.kubectl("delete --ignore-not-found", job)
            self.kubectl("create --filename -", input=json.dumps(hook))
            ended = wait_until(lambda: self.get(job)["status"].get("conditions"), f"{job} ends", ROLLOUT_TIMEOUT, 1)
            if ended[0]["type"].startswith("Fail"):
                raise RuntimeError(f"{job} has failed: {self.kubectl('logs', job)}")

    def tool(self, command, **options):
        """Runs one of Ottla's tools in the admin pod."""
        return self.kubectl("exec deploy/ottla-admin -- sh -c", [f"ottla {command} $CONNECT"], **options)

    def nodes(self):
        """The pods of the nodes, by their ids."""
        pods = self.get("pods --selector app.kubernetes.io/component=node")["items"]
        return {int(pod["metadata"]["name"].rpartition("-")[2]): pod for pod in pods}

    def ready_nodes(self):
        statuses = {id: pod["status"].get("containerStatuses") for id, pod in self.nodes().items()}
        return {id for id, containers in statuses.items() if containers and all(item["ready"] for item in containers)}

    def wait_for_rollout(self):
        self.kubectl(f"rollout status statefulset/ottla --timeout {ROLLOUT_TIMEOUT}s")
        # The status of the StatefulSet may not show yet that a pod was deleted.
        count = self.get("statefulset/ottla")["spec"]["replicas"]
        wait_until(lambda: self.ready_nodes() == set(range(count)), "all nodes are ready", ROLLOUT_TIMEOUT, 1)

    def print_state(self):
        print(self.kubectl("get pods,jobs,pvc"))
        print(self.kubectl("logs --selector app.kubernetes.io/name --prefix --tail 60 --ignore-errors", check=False))


def _annotation(item, name):
    return (item["metadata"].get("annotations") or {}).get(f"helm.sh/{name}", "")
