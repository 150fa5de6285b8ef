"""Builds the container image's files around an existing program, and reads the Dockerfile."""
import pathlib, re, shutil, subprocess

TOP = pathlib.Path(__file__).resolve().parent.parent
DOCKERFILE = (TOP / "Dockerfile").read_text()


def lay_out(tree, ottla):
    """Creates the files like the Dockerfile. Returns their size in MB without our program, because debug builds are larger than the image's."""
    subprocess.run([TOP / "packages/image/lay-out", tree, ottla], check=True)
    size = sum(path.lstat().st_size for path in tree.rglob("*")) - (tree / "usr/bin/ottla").stat().st_size
    # The image's own program is linked statically, but a program under test may need libraries.
    said = subprocess.run(["ldd", ottla], capture_output=True, text=True).stdout
    for library in re.findall(r"(/\S+) \(", said):
        (tree / library[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, tree / library[1:])
    return size / 1e6
