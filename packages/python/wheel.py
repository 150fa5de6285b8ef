"""Packs the program into a Python wheel: wheel.py PROGRAM VERSION MACHINE FOLDER LICENSE...

The wheel's tags are read from the program. With an empty PROGRAM, the wheel has none, and is for any platform. pip
takes that one if no other fits, so an installation never fails, and a start says what to do.
"""

import base64
import hashlib
import os
import pathlib
import re
import struct
import subprocess
import sys
import zipfile

# A manylinux wheel may link with these, because every distribution with glibc has them.
BASE_LIBRARIES = re.compile(r"(libc|libm|libdl|librt|libpthread|libgcc_s|ld-linux-[\w-]+)\.so\.\d")
LC_BUILD_VERSION = 0x32
# A test library must run on the Python of the project that it tests, whose other dependencies may have no wheels for
# the latest one. Keep `target-version` in ruff.toml the same.
MINIMUM_PYTHON = "3.11"


def main(program, version, machine, folder, *licenses):
    sources = pathlib.Path(__file__).with_name("ottla")
    files = {f"ottla/{file.name}": file.read_bytes() for file in [*sorted(sources.glob("*.py")), sources / "py.typed"]}
    platforms = ["any"]
    if program:
        content = files["ottla/ottla"] = pathlib.Path(program).read_bytes()
        platforms = [f"{system}_{machine}" for system in systems(program, content)]

    about = f"ottla-{version}.dist-info"
    files |= {f"{about}/licenses/{file.name}": file.read_bytes() for file in map(pathlib.Path, licenses)}
    files[f"{about}/METADATA"] = (
        f"Metadata-Version: 2.1\nName: ottla\nVersion: {version}\n"
        "Summary: A Kafka broker for tests, without Docker and Java\n"
        f"License: Apache-2.0\nRequires-Python: >={MINIMUM_PYTHON}\n"
    ).encode()
    tags = "".join(f"Tag: py3-none-{platform}\n" for platform in platforms)
    is_pure = "false" if program else "true"
    files[f"{about}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: ottla\nRoot-Is-Purelib: {is_pure}\n{tags}".encode()
    files[f"{about}/entry_points.txt"] = b"[pytest11]\nottla = ottla.pytest_plugin\n"
    write(pathlib.Path(folder, f"ottla-{version}-py3-none-{'.'.join(platforms)}.whl"), files, f"{about}/RECORD")


def systems(program, content):
    """The oldest systems on which the program runs, as tags name them. A plain `linux` promises nothing."""
    if content.startswith(b"\xcf\xfa\xed\xfe"):
        return [oldest_macos(content)]
    if not content.startswith(b"\x7fELF"):
        return ["linux"]
    command = ["readelf", "--wide", "--dynamic", "--version-info", program]
    needs = subprocess.check_output(command, text=True, env=os.environ | {"LC_ALL": "C"})
    libraries = re.findall(r"\(NEEDED\).*\[(.*)\]", needs)
    if not libraries:
        return ["manylinux2014", "musllinux_1_1"]
    # Packed relocations came with glibc 2.36.
    glibc = re.findall(r"Name: GLIBC_2\.(\d+)", needs.replace("GLIBC_ABI_DT_RELR", "GLIBC_2.36"))
    if glibc and all(map(BASE_LIBRARIES.fullmatch, libraries)):
        return [f"manylinux_2_{max(map(int, glibc))}"]
    return ["linux"]


def oldest_macos(content):
    """Reads the load commands of a Mach-O file, which follow its header of 32 bytes."""
    position = 32
    for _ in range(struct.unpack_from("<I", content, 16)[0]):
        command, size = struct.unpack_from("<II", content, position)
        if command == LC_BUILD_VERSION:
            major, rest = divmod(struct.unpack_from("<I", content, position + 12)[0], 1 << 16)
            # pip knows only major versions, so a program for 11.3 is offered from 12 on.
            return f"macosx_{major + bool(rest)}_0"
        position += size
    sys.exit("The binary does not declare its minimum macOS version.")


def write(path, files, record_name):
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as wheel:
        record = ""
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if name == "ottla/ottla" else 0o100644) << 16
            entry.compress_type = zipfile.ZIP_DEFLATED
            wheel.writestr(entry, content)
            digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
            record += f"{name},sha256={digest},{len(content)}\n"
        wheel.writestr(record_name, f"{record}{record_name},,\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
