"""A Kubernetes cluster, and namespaces in it for releases of the chart."""

import contextlib
import json
import uuid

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

    def deploy(self, values, options="--wait --wait-for-jobs"):
        """Installs the release `ottla`, or changes these of its values."""
        command = f"helm upgrade --install --reuse-values --values - --set image.repository={self.image} ottla"
        self.run(command, CHART, options, input=json.dumps(values))

    def tool(self, command, **options):
        """Runs one of Ottla's tools in the admin pod."""
        return self.kubectl("exec deploy/ottla-admin -- sh -c", [f"ottla {command} $CONNECT"], **options)

    def nodes(self):
        """The pods of the nodes, by their ids."""
        pods = self.get("pods --selector app.kubernetes.io/component=node")["items"]
        return {int(pod["metadata"]["name"].rpartition("-")[2]): pod for pod in pods}

    def ready_nodes(self):
        statuses = {id: pod["status"].get("containerStatuses") for id, pod in self.nodes().items()}
        return {id for id, containers in statuses.items() if containers and containers[0]["ready"]}

    def wait_for_rollout(self):
        self.kubectl(f"rollout status statefulset/ottla --timeout {ROLLOUT_TIMEOUT}s")
        # The status of the StatefulSet may not show yet that a pod was deleted.
        count = self.get("statefulset/ottla")["spec"]["replicas"]
        wait_until(lambda: self.ready_nodes() == set(range(count)), "all nodes are ready", ROLLOUT_TIMEOUT, 1)

    def print_state(self):
        print(self.kubectl("get pods,jobs,pvc"))
        print(self.kubectl("logs --selector app.kubernetes.io/name --prefix --tail 60 --ignore-errors", check=False))
