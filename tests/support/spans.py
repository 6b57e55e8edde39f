"""Record spans with the OpenTelemetry SDK, without setting the provider of the process."""

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter


class Spans:
    """Give access to the finished spans of one provider."""

    def __init__(self, **options):
        self._exporter = InMemorySpanExporter()
        self.provider = TracerProvider(shutdown_on_exit=False, **options)
        self.provider.add_span_processor(SimpleSpanProcessor(self._exporter))
        self.tracer = self.provider.get_tracer("test")

    def install(self, monkeypatch):
        monkeypatch.setattr("opentelemetry.trace.get_tracer_provider", lambda: self.provider)
        return self

    @property
    def all(self):
        return self._exporter.get_finished_spans()

    @property
    def roots(self):
        return [span for span in self.all if span.parent is None]

    @property
    def text(self):
        return "\n".join(span.to_json() for span in self.all)

    def named(self, name):
        return [span for span in self.all if span.name == name]

    def children(self, parent):
        return [span for span in self.all if span.parent is not None and span.parent.span_id == parent.context.span_id]

    def tree(self, span):
        """Return the name of a span, with the trees of its children if it has any."""
        children = [self.tree(child) for child in self.children(span)]
        return {span.name: children} if children else span.name


@pytest.fixture
def spans(monkeypatch):
    """Turn tracing on for one test."""
    return Spans().install(monkeypatch)
