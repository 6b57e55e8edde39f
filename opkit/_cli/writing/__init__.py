"""Print, write or check the generated files: the manifests for kustomize, the chart, and the files of the image."""
