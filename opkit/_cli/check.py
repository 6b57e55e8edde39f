"""Implement `opkit check`, which validates the handlers without contacting a cluster."""

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import click

from opkit._cli.installation_options import crds_option, known_kinds
from opkit._cli.loading import load_offline
from opkit._cli.output import echo, report_errors, with_relative_paths
from opkit._cli.project_options import project_value, with_project_defaults
from opkit._core.api import namespace_patterns
from opkit._generate import handler_checks
from opkit._generate.crds.crd_validation import checked_plan
from opkit._generate.image.build_context import BuildContext
from opkit._registry.loader import LoadError
from opkit._registry.loader.source_files import default_handlers_file
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path
from opkit._registry.plan.webhook_manifests import excluded_note, installed_in
from opkit.errors import Problem, RegistrationError


@click.command()
@click.argument("paths", nargs=-1, is_eager=True, callback=with_project_defaults)
@click.option("-m", "--module", "modules", multiple=True, help="A module with handlers. May be repeated.")
@crds_option
@click.option(
    "-o",
    "--output",
    "form",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    help="The output format.",
)
@click.option("-d", "--debug", is_flag=True, help="Show tracebacks.")
def check(paths: tuple[str, ...], modules: tuple[str, ...], crds: tuple[Path, ...], form: str, debug: bool) -> int:
    """
    Validate the handlers in PATHS (default: handlers.py) without a cluster.

    Print each resource with its controllers, handlers and options, or every problem with its file and line. The exit
    status is 1 if there are problems, and 2 if a file does not exist. A handler that can never be called, or a missing
    name that a real cluster needs, gets a note, which does not change the status. The options' defaults come from
    [tool.opkit] in pyproject.toml.

    Example: opkit check handlers.py
    """
    notes: list[str] = []
    with report_errors(debug=debug):
        try:
            plan = checked_plan(load_offline(paths, modules))
            source = BuildContext.of(paths or (() if modules else (str(default_handlers_file()),)), modules)
            kinds = known_kinds(plan, source, crds, notes.append)
        except RegistrationError as error:
            return _print_problems([with_relative_paths(problem) for problem in error.problems], form)
        except LoadError as error:
            if form == "json" and not error.is_usage and not debug:
                return _print_problems([error.problem], form)
            raise
    notes += [
        *handler_checks.name_notes(plan),
        *handler_checks.notes(plan, kinds),
        *_namespace_notes(plan),
        *_kopf_notes(plan),
    ]
    if form == "json":
        echo(json.dumps({"plan": plan.as_dict(), "problems": [], "notes": notes}, indent=2))
    else:
        echo(str(plan))
        for note in notes:
            echo(f"Note: {note}", err=True)
    return 0


def _namespace_notes(plan: Plan) -> Iterator[str]:
    """Yield a note for each webhook that asks for namespaces that the project's installation does not have."""
    watched = namespace_patterns.split(filter(lambda value: value.strip(", "), project_value("watch-namespace") or ()))
    listed = watched if namespace_patterns.exact(watched) == set(watched) else ()
    condition = "" if watched else "without --watch-namespace, "
    for webhook in plan.webhooks:
        if note := excluded_note(webhook, installed_in(listed)):
            yield f"{short_path(webhook.handler.file)}:{webhook.handler.line}: {condition}{note}"


def _kopf_notes(plan: Plan) -> Iterator[str]:
    """Yield a note for each resource that has both opkit's and kopf's handlers."""
    hosted = [one.resource for one in plan.kopf_handlers if one.resource is not None]
    for resource in plan.resources:
        if any(resource.resource.may_equal(one) for one in hosted):
            yield (
                f"kopf's and opkit's handlers for {resource.resource} can run for the same object at once; "
                "let them write different fields"
            )


def _print_problems(problems: Iterable[Problem], form: str) -> int:
    """Print the problems in the handlers on standard output, since they are the command's result, and return 1."""
    problems = list(problems)
    if form == "json":
        echo(json.dumps({"plan": None, "problems": [_as_dict(problem) for problem in problems]}, indent=2))
    else:
        echo("\n".join(str(problem) for problem in problems))
        echo(f"{len(problems)} {'problem' if len(problems) == 1 else 'problems'}", err=True)
    return 1


def _as_dict(problem: Problem) -> dict[str, Any]:
    return {"file": problem.file or None, "line": problem.line or None, "message": problem.message}
