"""A broker with a schema registry."""
import contextlib, http.client, json

from node import Node, free_ports, wait


class Broker(Node):
    def start(self):
        self.registry = f"127.0.0.1:{free_ports()}"
        self.url = f"http://{self.registry}"
        self.start_ottla("--memory", "--port", str(self.port), "--schema-registry", self.registry)
        wait("the registry starts", lambda: self.url in (self.folder / "ottla.log").read_text())

    def post(self, path, body):
        """Returns the JSON of the response, also for an error."""
        with contextlib.closing(http.client.HTTPConnection(self.registry, timeout=60)) as connection:
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
            return json.load(connection.getresponse())
