"""Packs the program into a Python wheel: wheel.py PROGRAM VERSION MACHINE FOLDER LICENSE..."""

import base64
import hashlib
import pathlib
import sys
import zipfile

program, version, machine, folder, *licenses = sys.argv[1:]
here = pathlib.Path(__file__).parent
# The program is statically linked, so it runs with any C library. These tags cover old and new systems.
tags = [f"py3-none-{system}_{machine}" for system in ("manylinux2014", "musllinux_1_1")]
about = f"ottla-{version}.dist-info"
files = {f"ottla/{file.name}": file.read_bytes() for file in sorted((here / "ottla").glob("*.py"))}
files["ottla/py.typed"] = (here / "ottla/py.typed").read_bytes()
files["ottla/ottla"] = pathlib.Path(program).read_bytes()
files |= {f"{about}/licenses/{file.name}": file.read_bytes() for file in map(pathlib.Path, licenses)}
files[f"{about}/METADATA"] = (
    f"Metadata-Version: 2.1\nName: ottla\nVersion: {version}\n"
    "Summary: A Kafka broker for tests, without Docker and Java\n"
    "License: Apache-2.0\nRequires-Python: >=3.9\n"
).encode()
files[f"{about}/WHEEL"] = (
    "Wheel-Version: 1.0\nGenerator: ottla\nRoot-Is-Purelib: false\n" + "".join(f"Tag: {tag}\n" for tag in tags)
).encode()
files[f"{about}/entry_points.txt"] = b"[pytest11]\nottla = ottla.pytest_plugin\n"

platforms = ".".join(tag.rpartition("-")[2] for tag in tags)
with zipfile.ZipFile(
    pathlib.Path(folder) / f"ottla-{version}-py3-none-{platforms}.whl", "w", zipfile.ZIP_DEFLATED
) as wheel:
    record = ""
    for name, content in files.items():
        entry = zipfile.ZipInfo(name)
        entry.external_attr = (0o100755 if name == "ottla/ottla" else 0o100644) << 16
        entry.compress_type = zipfile.ZIP_DEFLATED
        wheel.writestr(entry, content)
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        record += f"{name},sha256={digest},{len(content)}\n"
    wheel.writestr(f"{about}/RECORD", f"{record}{about}/RECORD,,\n")
