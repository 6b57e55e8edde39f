"""Check that a program written against a release keeps working. The snapshot imports each module in a new process."""

import pytest

from tests.compat import each_release, read_json
from tests.compat.surface import breaks, snapshot

# Defaults that gave wrong results. The pages in docs/upgrading explain each.
CORRECTED = {"settings > settings.watch.cached_first_list: was True, is False"}


@each_release
def test_nothing_public_was_removed_or_narrowed(release):
    released = read_json(release / "surface.json")
    installed = snapshot(released["documents"], released["surface"]["commands"])
    if found := [line for line in breaks(released, installed) if line not in CORRECTED]:
        heading = f"These changes break programs written for {release.name}. Keep the old forms working:"
        pytest.fail("\n".join([heading, *found, 'See "Two promises" in docs/versioning.md.']), pytrace=False)
