site_name: opkit
site_description: Write Kubernetes operators as plain Python functions, and test them without a cluster.
# docs/site/pages.py adds the Markdown files under their paths in the repository.
docs_dir: docs/site/assets
site_dir: build/site
use_directory_urls: false  # keeps relative paths in raw HTML valid
watch: [README.md, CHANGELOG.md, CONTRIBUTING.md, SECURITY.md, docs, samples]
hooks: [docs/site/github_markdown.py, docs/site/reference.py, docs/site/pages.py]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false  # web fonts would come from another host
  icon: {logo: material/sync}
  features: [content.code.copy, navigation.footer, navigation.tabs, navigation.top, search.highlight, toc.follow]
  palette:
    - media: (prefers-color-scheme)
      toggle: {icon: material/brightness-auto, name: Switch to light mode}
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/brightness-7, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/brightness-4, name: Follow the system}
extra_css: [style.css]

markdown_extensions:
  - attr_list
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      # The anchors that GitHub generates.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

plugins:
  - search:
      # Also split at dots, so that a search finds the last part of `settings.queue.visibility_timeout`.
      separator: '[\s\-,:!=\[\]()"`/]+|\.(?!\d)|&[lg]t;'
  - autorefs:
      link_titles: false
      resolve_closest: true
  - mkdocstrings:
      enable_inventory: false
      handlers:
        python:
          paths: [.]
          options:
            docstring_style: null  # plain Markdown
            filters: []  # docs/site/reference.py lists the members
            group_by_category: false
            line_length: 80
            separate_signature: true
            show_bases: false
            show_if_no_docstring: true
            show_overloads: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            signature_crossrefs: true

nav:
  - Start:
      - Overview: README.md
      - docs/tutorial.md
      - docs/concepts.md
      - docs/guarantees.md
      - docs/index.md
  - Guides:
      - docs/guides/existing-projects.md
      - docs/guides/handlers.md
      - docs/guides/children.md
      - docs/guides/charts.md
      - docs/guides/other-objects.md
      - docs/guides/external-services.md
      - docs/guides/recipes.md
      - docs/guides/typed-resources.md
      - docs/guides/webhooks.md
      - docs/guides/testing.md
      - docs/guides/fault-search.md
      - docs/guides/local-development.md
      - docs/guides/migrating-from-kopf.md
      - docs/guides/extending.md
  - Operations:
      - docs/operations/deploying.md
      - docs/operations/helm.md
      - docs/operations/gitops.md
      - docs/operations/olm.md
      - docs/operations/connecting.md
      - docs/operations/monitoring.md
      - docs/operations/troubleshooting.md
      - docs/operations/backup-and-restore.md
      - docs/operations/high-availability.md
      - docs/operations/shared-queues.md
  - Reference:
      - API:
          - docs/reference/api.md
          - docs/reference/api/decorators.md
          - docs/reference/api/functions.md
          - docs/reference/api/cluster.md
          - docs/reference/api/classes.md
          - docs/reference/api/operator.md
          - docs/reference/api/errors.md
          - docs/reference/api/filter.md
          - docs/reference/api/schema.md
          - docs/reference/api/testing.md
          - docs/reference/api/metrics.md
          - docs/reference/api/observer.md
          - docs/reference/api/queue.md
          - docs/reference/api/shared-queue.md
      - docs/reference/settings.md
      - CLI: docs/reference/cli.md
      - Metrics: docs/reference/metrics.md
      - docs/reference/object-metadata.md
      - Details:
          - docs/reference/handlers.md
          - docs/reference/children.md
          - docs/reference/external-services.md
          - docs/reference/models.md
          - docs/reference/testing.md
          - docs/reference/simulated-server.md
          - docs/reference/kopf.md
          - docs/reference/manifests.md
          - docs/reference/api-client.md
          - docs/reference/telemetry.md
          - docs/reference/replicas.md
          - docs/reference/queue-backends.md
      - docs/reference/limitations.md
      - docs/reference/terms.md
  - Samples:
      - Minimal: samples/minimal/README.md
      - Web application: samples/webapp/README.md
      - Database: samples/database/README.md
      - Buckets: samples/buckets/README.md
      - Webhooks and two versions: samples/versioned/README.md
      - Route proxy: samples/route_proxy/README.md
      - Add-on: samples/addon/README.md
      - Composer: samples/composer/README.md
      - ConfigMap mirror: samples/configmap_mirror/README.md
      - From kopf: samples/from_kopf/README.md
      - With the kubernetes client: samples/with_kubernetes_client/README.md
      - With pykube: samples/with_pykube/README.md
  - Project:
      - CHANGELOG.md
      - docs/upgrading.md
      - docs/versioning.md
      - docs/performance.md
      - SECURITY.md
      - License: LICENSE.md
  - For maintainers:
      - CONTRIBUTING.md
      - docs/maintainers/tests.md
      - docs/maintainers/architecture.md
      - docs/maintainers/specification.md
      - benchmarks/README.md
      - docs/maintainers/measurements.md
      - docs/maintainers/releasing.md
      - tests/compat/releases/README.md
