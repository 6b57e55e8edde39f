# Created by opkit generate. You can edit this file; only --force overwrites it.
# Build it in this directory: docker build -t IMAGE .
ARG PYTHON=python:3.13-slim

FROM ${PYTHON} AS build
WORKDIR /app
RUN ["python", "-m", "venv", "/venv"]
COPY _vendor/opkit_k8s-0.2.0-py3-none-any.whl /app/_vendor/
COPY . /app
# opkit is not on PyPI, so it is installed from a wheel or a URL.
RUN ["/venv/bin/pip", "install", "--no-cache-dir", ".", "./_vendor/opkit_k8s-0.2.0-py3-none-any.whl", "./_vendor/opkit_k8s-0.2.0-py3-none-any.whl[metrics,models]"]

FROM ${PYTHON}
ENV PATH=/venv/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
COPY --from=build /venv /venv
WORKDIR /app
COPY . /app
# Any user ID can read the files, because OpenShift assigns its own. Elsewhere, runAsNonRoot needs a numeric USER.
RUN ["chmod", "-R", "a+rX", "/app"]
ENV HOME=/tmp
USER 65532:65532
ENTRYPOINT ["/venv/bin/opkit"]
CMD ["run", "/app/handlers.py"]
