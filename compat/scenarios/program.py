"""Runs a helper program (mostly in Java) that reads commands line by line and ends each answer with '== ...'."""
import pathlib, subprocess, tempfile, threading

from node import KAFKA

HERE = pathlib.Path(__file__).resolve().parent


def translate(name, folder):
    """Compiles a program that is started often. Returns its class path."""
    libraries = subprocess.run([KAFKA, "fetch"], check=True, capture_output=True, text=True).stdout.strip() + "/*"
    subprocess.run(["javac", "-cp", libraries, "-d", folder, HERE / f"{name}.java"], check=True)
    return f"{folder}:{libraries}"


class Program:
    def __init__(self, name, *words, run="run", class_path=None, python=None):
        self.name, self.complaints = name, tempfile.TemporaryFile("w+")
        program = [KAFKA, run, "-cp", class_path, name] if class_path else [KAFKA, run, HERE / f"{name}.java"]
        program = [python, HERE / f"{name}.py"] if python else program
        self.process = subprocess.Popen([*program, *map(str, words)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=self.complaints, text=True)

    def tell(self, *words, seconds=60):
        """Sends a command and returns the answer, which is 'ok' on success."""
        try:
            print("\t".join(map(str, words)), file=self.process.stdin, flush=True)
        except BrokenPipeError:
            pass  # The program has ended. Its last output says why.
        return self.next(seconds)

    def next(self, seconds=60):
        """Returns the next answer."""
        watchdog = threading.Timer(seconds, self.process.kill)
        watchdog.start()
        try:
            for line in self.process.stdout:
                if line.startswith("== "):
                    return line[3:].strip()
        finally:
            watchdog.cancel()
        self.complaints.seek(0)
        return f"{self.name} has ended, or said nothing for {seconds} s: {self.complaints.read()[-1200:]}"

    def must(self, *words):
        answer = self.tell(*words)
        assert answer == "ok", f"{' '.join(map(str, words))}: {answer}"

    def end(self, how):
        """Sends a signal that ends the program."""
        self.process.send_signal(how)
        self.process.wait()

    def close(self):
        """Closes the program's standard input, so that it ends. Returns its exit status."""
        if self.process.poll() is None:
            self.process.stdin.close()
        return self.process.wait(60)
