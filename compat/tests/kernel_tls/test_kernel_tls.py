"""TLS connections that the kernel encrypts and decrypts. Clients must not notice a difference.

Most test machines have a kernel without TLS, or may not load the module. So these tests run on Debian's kernel in an
emulated machine, which is about twenty times slower. The variable COMPAT_KERNEL may name a directory with another
kernel's packages, unpacked by `dpkg -x`: Linux supports new keys within a session since 6.14.
"""

import lzma
import os
import re
import shutil
import sys
from pathlib import Path

import pytest

from harness import CACHE, ROOT, ottla, run
from harness.paths import cached
from support.cargo import cargo
from support.outputs import rows

TOOLS = ["kcat", "openssl", "javac", "deb:busybox-static", "deb:strace", "deb:qemu-system-x86"]
pytestmark = [pytest.mark.slow, pytest.mark.needs("root", *TOOLS)]

HERE = Path(__file__).parent
# In some kernels, the ciphers have other names or are built in.
MODULES = """virtio_pci 9pnet_virtio 9p overlay tls aesni_intel ghash_clmulni_intel gcm ctr ghash_generic chacha
    chacha20poly1305 chacha_x86_64 poly1305_x86_64 chacha_generic poly1305_generic"""
QEMU = """qemu-system-x86_64 -accel tcg,thread=multi -cpu max -smp 2 -m 6G -nographic -no-reboot -nic none
    -append 'console=ttyS0 quiet panic=-1 random.trust_cpu=on mitigations=off' -initrd initrd
    -virtfs local,security_model=none,multidevs=remap,mount_tag=files,path=/,readonly=on
    -virtfs local,security_model=none,multidevs=remap,mount_tag=shared,path=."""


@pytest.mark.parametrize("test", ["sendfile", "replication", "key_stores"])
def test_real_clients_with_kernel_tls(test, tmp_path):
    assert_passes_with_kernel_tls(f"{sys.executable} -m pytest --ottla={ottla()} {HERE}/guest.py -k {test}", tmp_path)


def test_rust_tests_of_tls_and_logins_with_kernel_tls(tmp_path):
    artifacts = cargo("test --test program --no-run --message-format json")
    program = re.search(r'"executable":"([^"]*/program-[^"]*)"', artifacts)[1]
    assert_passes_with_kernel_tls(f"{program} tls:: logins:: --test-threads 2", tmp_path)


def assert_passes_with_kernel_tls(command, directory):
    kernel = Path(os.environ.get("COMPAT_KERNEL") or cached(CACHE / "kernel", download_kernel))
    write_initrd(kernel, directory)
    (directory / "command").write_text(f"cd {ROOT}; export HOME={Path.home()} PATH={os.environ['PATH']}; {command}")
    image = next(file for file in kernel.rglob("vmlinuz*") if file.is_file())
    print(run(QEMU, "-kernel", image, cwd=directory, input="", errors="replace").stdout)
    print((directory / "output").read_text(errors="replace"))
    assert int((directory / "status").read_text()) == 0
    counters = {name: int(count) for name, count in rows((directory / "tls_stat").read_text())}
    # Each broker tries six ciphers before it begins.
    assert counters["TlsTxSw"] > 6 and counters["TlsRxSw"] > 6
    assert counters["TlsDecryptError"] == 0


def download_kernel(directory):
    package = re.search(r"Depends: (linux-image-\S+)", run("apt-cache depends linux-image-amd64").stdout)[1]
    run("sh -c", [f"apt-get -qq download {package} && dpkg -x *.deb . && rm *.deb"], cwd=directory)


def write_initrd(kernel, directory):
    available = {file.name.split(".")[0].replace("-", "_"): file for file in kernel.rglob("*.ko*")}
    modules = directory / "modules"
    modules.mkdir()

    def add(name):
        """The number in a module's name puts it after its dependencies."""
        if file := available.pop(name.replace("-", "_"), None):
            module = lzma.decompress(file.read_bytes()) if file.suffix == ".xz" else file.read_bytes()
            for dependency in re.search(rb"\0depends=([^\0]*)\0", module)[1].decode().split(","):
                add(dependency)
            (modules / f"{len(os.listdir(modules)):02}-{name}").write_bytes(module)

    for name in MODULES.split():
        add(name)
    shutil.copy(shutil.which("busybox"), directory)
    shutil.copy(HERE / "init.sh", directory / "init")
    run("sh -c 'find init busybox modules | busybox cpio -o -H newc > initrd'", cwd=directory)
