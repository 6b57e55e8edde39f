"""
Fake `docker` by running a Dockerfile locally, with a folder for each stage.

Only the instructions that `opkit generate` writes are supported, in exec form. Everything outside `/app` and `/venv`,
including Python and the user, comes from this machine. This builds the image in $IMAGES/IMAGE, without its tag:

    python dockerfile.py build -t IMAGE CONTEXT
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path


class Stage:
    """Represent one build stage."""

    def __init__(self, folder):
        self.folder = folder
        self.home = "/"
        self.environment = {}
        self.user = self.entrypoint = self.command = None

    def place(self, path):
        """Map a container path to a local one. Virtual environments cannot be moved, so all stages share one."""
        path = Path(self.home, path)
        root = self.folder.parent if path.is_relative_to("/venv") else self.folder
        return root / path.relative_to("/")

    def word(self, word):
        """Replace the container paths in a command argument with local ones."""
        return re.sub(r"(?<![\w/.])/(app|venv)\b", lambda match: str(self.place(match[0])), word)

    def run(self, words):
        """Run a command as the container would."""
        environment = {name: self.word(value) for name, value in self.environment.items()}
        self.place(self.home).mkdir(parents=True, exist_ok=True)
        words = [self.word(word) for word in words]
        base = self.folder.parent / "base"  # stands in for the base image, to leave this machine's Python alone
        if "pip" in words and not base.exists():
            subprocess.run([sys.executable, "-m", "venv", base], check=True)
        path = environment.get("PATH", "$PATH").replace("$PATH", f"{base / 'bin'}:{os.environ['PATH']}")
        words[0] = sys.executable if words[0] == "python" else words[0]
        environment = {**os.environ, **environment, "PATH": path}
        if "compileall" in words[-1]:  # leave this machine's standard library alone
            environment["PYTHONPYCACHEPREFIX"] = str(self.folder / "bytecode")
        subprocess.run(words, cwd=self.place(self.home), env=environment, check=True, timeout=600)


def build(context, image, **build_arguments):
    """Run the Dockerfile of a folder, and return the last stage."""
    stages, stage, arguments = {}, None, {}
    text = (context / "Dockerfile").read_text()
    for line in re.sub(r"^#.*\n", "", text, flags=re.MULTILINE).split("\n"):
        word, _, rest = line.partition(" ")
        match word:
            case "":
                pass
            case "ARG":
                name, _, value = rest.partition("=")
                (stage.environment if stage else arguments)[name] = build_arguments.get(name, value)
            case "FROM":
                base, *name = re.split(" AS ", rest)
                assert arguments[base.strip("${}")] == "python:{}.{}-slim".format(*sys.version_info), base
                key = name[0] if name else "last"
                stage = stages[key] = Stage(image / key)
            case "WORKDIR":
                stage.home = rest
            case "ENV":
                stage.environment |= dict(pair.split("=", 1) for pair in rest.split())
            case "RUN":
                stage.run(json.loads(rest))
            case "COPY":
                copy(stage, context, stages, rest.split())
            case "USER":
                stage.user = rest
            case "ENTRYPOINT":
                stage.entrypoint = json.loads(rest)
            case "CMD":
                stage.command = json.loads(rest)
            case _:
                raise AssertionError(f"an instruction that nobody knows here: {line}")
    return stage


def copy(stage, context, stages, words):
    """Copy from the context, or from another stage."""
    *sources, target = words
    if words[0].startswith("--from="):
        paths = [stages[words[0].removeprefix("--from=")].place(path) for path in sources[1:]]
    else:
        paths = [context / path for path in sources]
    place = stage.place(target)
    for path in paths:
        if path == place:
            continue  # the shared virtual environment is already in place
        if path.is_dir():
            shutil.copytree(path, place, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*", "__pycache__"))
        else:
            (place if target.endswith("/") else place.parent).mkdir(parents=True, exist_ok=True)
            shutil.copy(path, place)


def main():
    _, command, *words = sys.argv
    if command == "push":
        return
    assert command == "build" and words[0] == "-t"
    image = Path(os.environ["IMAGES"]) / re.sub(r":.*", "", words[1])
    if image.exists():
        return  # reuse the image: the tests change no files between builds
    stage = build(Path(words[2]).absolute(), image)
    assert stage.user == "65532:65532"
    # Check that the image finds its handlers and has the dependencies that the Deployment needs.
    assert stage.command[0] == "run"
    stage.run([stage.entrypoint[-1], "check", *stage.command[1:]])
    stage.run(["/venv/bin/python", "-c", "import prometheus_client"])


if __name__ == "__main__":
    main()
