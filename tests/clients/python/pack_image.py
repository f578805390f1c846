"""Packs this machine's Python as an image, for a cluster that pulls none. Its pip installs pika without a network.

    pack_image.py REFERENCE ARCHIVE
"""

import hashlib
import io
import json
import platform
import re
import subprocess
import sys
import sysconfig
import tarfile
from pathlib import Path

import pika
import pip

UNUSED = re.compile(r"/(test|idlelib|site-packages|config-[^/]+|[^/]+\.opt-\d\.pyc)$")


def add(archive, name, content=b"", kind=tarfile.REGTYPE, mode=0o755):
    entry = tarfile.TarInfo(name)
    entry.size, entry.type, entry.mode = len(content), kind, mode
    archive.addfile(entry, io.BytesIO(content))


def wheels():
    """Returns a folder with the wheel of pika, which is kept in the virtual environment."""
    folder = Path(sys.prefix, "wheels")
    if not any(folder.glob("*.whl")):
        download = ["download", "--quiet", "--dest", folder, f"pika=={pika.__version__}"]
        subprocess.check_call([sys.executable, "-m", "pip", *download])
    return folder


def layer():
    python, standard = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib"))
    linked = subprocess.check_output(["ldd", python, *standard.glob("lib-dynload/*.so")], text=True)
    inside = f"usr/{sys.platlibdir}/{standard.name}"
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", dereference=True) as files:
        add(files, "tmp", kind=tarfile.DIRTYPE, mode=0o1777)
        add(files, "usr/bin/pip", b"#!/usr/bin/python\nimport runpy\nrunpy.run_module('pip', run_name='__main__')\n")
        files.add(python, "usr/bin/python")
        files.add(standard, inside, filter=lambda entry: None if UNUSED.search(entry.name) else entry)
        files.add(Path(pip.__file__).parent, f"{inside}/pip")
        files.add(wheels(), "wheels")
        for library in sorted(set(re.findall(r"(/\S+) \(0x", linked))):
            files.add(library)
    return packed.getvalue()


reference, path = sys.argv[1:]
content = layer()
configuration = {
    "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
    "os": "linux",
    "config": {"Env": ["PATH=/usr/bin", "PIP_NO_INDEX=1", "PIP_FIND_LINKS=/wheels"]},
    "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(content).hexdigest()}"]},
}
manifest = [{"Config": "config.json", "RepoTags": [reference], "Layers": ["layer.tar"]}]
with tarfile.open(path, "w") as image:
    add(image, "layer.tar", content)
    add(image, "config.json", json.dumps(configuration).encode())
    add(image, "manifest.json", json.dumps(manifest).encode())
