"""Write a greeting into the status of each Greeting."""

import logging
from typing import Any

import opkit


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "greeting.example.com"  # never change it after you deploy


@opkit.reconcile("greetings.v1.example.com")
def greet(spec: dict[str, Any], patch: opkit.Patch, logger: logging.LoggerAdapter[logging.Logger]) -> None:
    # Called with the object's current state: after it is created, after its spec changes, after a restart, and at each
    # resync. A status that is already correct is not sent again.
    patch.status["message"] = f"Hello, {spec.get('name', 'world')}!"
    logger.info("Greeted %s.", spec.get("name", "world"))
