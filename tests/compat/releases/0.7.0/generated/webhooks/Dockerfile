# Created by opkit generate. You can edit this file; only --force overwrites it.
# Build it in this directory: docker build -t IMAGE .
ARG PYTHON=python:3.15-slim

# The next stage reads only this list, so it stays cached until the dependencies change.
FROM ${PYTHON} AS dependencies
WORKDIR /app
COPY pyproject.toml /app/
RUN ["python", "-c", "import tomllib; names = tomllib.load(open('pyproject.toml', 'rb'))['project'].get('dependencies', []); print(*names, sep='\\n', file=open('dependencies.txt', 'w'))"]

FROM ${PYTHON} AS build
WORKDIR /app
RUN ["python", "-m", "venv", "/venv"]
# For dependencies from git. If there are none, you can remove this step.
RUN ["sh", "-c", "command -v git || (apt-get update && apt-get install -y --no-install-recommends git openssh-client) || echo 'Continuing without git.'"]
RUN ["/venv/bin/pip", "install", "--no-cache-dir", "dumb-init", "uvloop"]
COPY _vendor/opkit_k8s-0.7.0-py3-none-any.whl /app/_vendor/
COPY --from=dependencies /app/dependencies.txt /app/
# opkit is not on PyPI, so it is installed from a wheel or a URL.
RUN ["/venv/bin/pip", "install", "--no-cache-dir", "-r", "dependencies.txt", "./_vendor/opkit_k8s-0.7.0-py3-none-any.whl", "./_vendor/opkit_k8s-0.7.0-py3-none-any.whl[metrics,models]"]

FROM ${PYTHON}
# The base image has no bytecode, so each start would compile the standard library.
RUN ["python", "-c", "import compileall, os, py_compile, re; compileall.compile_dir(os.path.dirname(os.__file__), quiet=2, rx=re.compile('/(site-packages|test|idlelib)/'), invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH)"]
ENV PATH=/venv/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
COPY --from=build /venv /venv
WORKDIR /app
COPY . /app
RUN ["/venv/bin/pip", "install", "--no-cache-dir", "--no-deps", "."]
RUN ["/venv/bin/pip", "check"]
# Any user ID can read the files, because OpenShift assigns its own. Elsewhere, runAsNonRoot needs a numeric USER.
RUN ["chmod", "-R", "a+rX", "/app"]
ENV HOME=/tmp
USER 65532:65532
# As PID 1, dumb-init reaps orphaned processes. It forwards signals only to opkit, so that handlers can finish.
ENTRYPOINT ["/venv/bin/dumb-init", "--single-child", "--", "/venv/bin/opkit"]
CMD ["run", "/app/handlers.py"]
