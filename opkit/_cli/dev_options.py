"""Define the options that `opkit dev` has in addition to those of `opkit run`."""

import click

DEV_OPTIONS = (
    click.Option(
        ["--cluster"], is_flag=True, help="Connect to the cluster in the kubeconfig, not to an embedded server."
    ),
    click.Option(["--browser/--no-browser"], default=True, help="Open the web UI in a browser (desktop only)."),
)
