"""Test that the validation errors of hosted kopf handlers are reported without their input values."""

import pytest


@pytest.mark.rule("21.1")
def test_the_log_the_events_and_the_stored_progress_omit_the_input(event_injector, write, caplog):
    source = """
        import pydantic

        @kopf.on.create(*THINGS)
        async def created(**_):
            try:
                pydantic.TypeAdapter(int).validate_python("sword" + "fish")
            except pydantic.ValidationError as error:
                raise kopf.TemporaryError(str(error)) from error
    """
    op = event_injector(write(source))
    thing = op.add("things", "a", spec={})
    op.advance(5)
    assert "valid integer" in caplog.text and "valid integer" in str(op.get(thing).annotations)
    assert "swordfish" not in f"{caplog.text} {op.list('events')} {dict(op.get(thing))}"
