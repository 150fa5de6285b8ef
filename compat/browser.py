"""A headless Chromium, controlled through its DevTools protocol on a pair of pipes."""
import base64, json, os, subprocess, tempfile

from node import wait


class Browser:
    def __init__(self):
        self.home = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        # Chromium reads commands from descriptor 3 and answers on 4.
        command = ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1', "sh", "--headless", "--no-sandbox", "--disable-gpu",
                   "--no-first-run", "--disable-background-networking", "--remote-debugging-pipe", f"--user-data-dir={self.home.name}", "about:blank"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.received, self.number, self.session = b"", 0, {}
        # Uncaught exceptions, and violations of the content security policy.
        self.errors = []
        tab = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **tab)
        self.call("Runtime.enable")
        self.call("Log.enable")
        self.resize(1280, 860)

    def call(self, method, **parameters):
        self.number += 1
        self.process.stdin.write(json.dumps({"id": self.number, "method": method, "params": parameters, **self.session}).encode() + b"\0")
        while True:
            message = self.receive()
            if message.get("id") == self.number:
                return message.get("result", {})
            is_violation = message.get("params", {}).get("entry", {}).get("source") == "security"
            if is_violation or message.get("method") == "Runtime.exceptionThrown":
                self.errors.append(message["params"])

    def receive(self):
        while b"\0" not in self.received:
            piece = os.read(self.process.stdout.fileno(), 1 << 20)
            if not piece:
                raise EOFError("Chromium has ended")
            self.received += piece
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def run(self, script):
        """Returns the value of a JavaScript expression, or None if it throws."""
        return self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True).get("result", {}).get("value")

    def open(self, address):
        self.call("Page.navigate", url=address)

    def resize(self, width, height):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def texts(self, selector):
        """The text of each visible element that matches, with single spaces."""
        found = self.run(f"[...document.querySelectorAll({json.dumps(selector)})].filter(e => e.checkVisibility()).map(e => e.innerText)")
        return [" ".join(text.split()) for text in found or []]

    def click(self, selector, text=""):
        """Waits for a visible element that contains this text, and clicks it."""
        wanted = f"e => e.checkVisibility() && !e.disabled && e.innerText.includes({json.dumps(text)})"
        script = f"[...document.querySelectorAll({json.dumps(selector)})].find({wanted}).click() ?? true"
        wait(f"{selector} with {text!r}", lambda: self.run(script))

    def fill(self, selector, value):
        """Waits for a field, and changes its value."""
        events = "for (const kind of ['input', 'change']) e.dispatchEvent(new Event(kind, { bubbles: true }))"
        script = f"(e => {{ e.value = {json.dumps(value)}; {events}; return true }})(document.querySelector({json.dumps(selector)}))"
        wait(selector, lambda: self.run(script))

    def save_picture(self, path):
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))

    def close(self):
        # Chromium ends when its pipe is closed.
        self.process.stdin.close()
        self.process.wait()
        self.home.cleanup()
