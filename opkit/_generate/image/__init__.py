"""Generate the Dockerfile and the .dockerignore for a project's layout, and the wheel of opkit that they install."""
