"""Test the reader of manifests, kubeconfigs, tokens and certificates."""

import codecs
import os
import threading

import pytest

from opkit._client.auth.kubeconfig import read_fields
from opkit._files import limits
from opkit._files.reader import FileError, read_documents, read_text, read_token

ENCODINGS = {
    "utf-8": lambda text: text.encode(),
    "utf-8-bom": lambda text: text.encode("utf-8-sig"),
    "utf-16-le": lambda text: codecs.BOM_UTF16_LE + text.encode("utf-16-le"),
    "utf-16-be": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
}


@pytest.fixture
def file(tmp_path):
    def write(content):
        path = tmp_path / "input"
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return path

    return write


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ENCODINGS)
def test_encodings_and_line_endings(file, encoding, newline):
    def saved(text):
        return file(ENCODINGS[encoding](text.replace("\n", newline)))

    assert read_text(saved("tökén\n")) == "tökén\n"
    assert read_documents(saved("a: |\n  é\n  x\n---\nb: 1\n")) == [{"a": "é\nx\n"}, {"b": 1}]
    assert read_documents(saved('{\n\t"a": "é"\n}\n{"b": 1}\n')) == [{"a": "é"}, {"b": 1}]


@pytest.mark.parametrize(
    ("content", "documents"),
    [
        (b"", []),
        (b"# nothing\n", []),
        (b"---\n---\na: 1\n...\n", [None, {"a": 1}]),
        (b'{"a": 1}\n---\n{"b": 2}\n---\nc: 3', [{"a": 1}, {"b": 2}, {"c": 3}]),
        (b"{a: 1}", [{"a": 1}]),
        (b'{"a": "\\ud83d\\ude00"}', [{"a": "\U0001f600"}]),
        ("\ufeffa: 1\n---\n\ufeffb: 2\n\ufeff---\nc: 3\n", [{"a": 1}, {"b": 2}, {"c": 3}]),
        ('\ufeff{"a": 1}\n\ufeff{"b": 2}\n', [{"a": 1}, {"b": 2}]),
    ],
)
def test_documents(file, content, documents):
    assert read_documents(file(content)) == documents


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"a: 1\nb: hunter2\xe9\n", ":2: not valid UTF-8; save"),
        (b"a: hunter2\n# caf\xe9\n", ":2: not valid UTF-8; save the file as UTF-8"),
        ("a: hunter2".encode("utf-16")[:-1], ":1: not valid UTF-16-LE; save the file as UTF-8"),
        ("a: hunter2".encode("utf-16-le"), "without a byte order mark; save the file as UTF-8"),
        (codecs.BOM_UTF32_LE + "a: hunter2".encode("utf-32-le"), "save the file as UTF-8"),
        (codecs.BOM_UTF32_BE + "a: hunter2".encode("utf-32-be"), "save the file as UTF-8"),
        ("a: hunter2\0", "save the file as UTF-8"),
        ("a: 1\nb: hunter2\x1b\n", ":2: not YAML: it contains an invalid character"),
        ("a: 1\nb: !hunter2 x\n", ":2: not YAML: the tag is unknown"),
        ("a: 1\nb: !hunter2!x x\n", ":2: not YAML"),
        ("a: *hunter2\n", ":1: not YAML: the alias has no anchor"),
        ("hunter2: 1\nhunter2: 2\n", ":2: not YAML: this key appears twice"),
        ("a: 'hunter2\n", "check the indentation"),
        ('{"a": 1}\n{"b":\n hunter2}', ":3: not JSON"),
        ('{"a": 1,\n// hunter2\n"b": {"c": 2}, "d" 3}', ":2: not JSON"),
    ],
)
def test_errors_are_one_line_without_content(file, content, message):
    path = file(content)
    with pytest.raises(FileError) as caught:
        read_documents(path)
    text = str(caught.value)
    assert text.startswith(str(path)) and message in text
    assert "\n" not in text and "hunter2" not in text


def test_duplicate_keys_can_be_allowed(file):
    assert read_documents(file("a: 1\na: 2\n"), allow_duplicate_keys=True) == [{"a": 2}]


def test_a_missing_file_raises_the_usual_error(tmp_path):
    with pytest.raises(FileNotFoundError):
        read_text(tmp_path / "missing")


def test_a_pipe_is_read_to_its_end(tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    writer = threading.Thread(target=pipe.write_text, args=("x" * 200_000,))
    writer.start()
    assert read_text(pipe) == "x" * 200_000
    writer.join()


def test_an_endless_file_is_rejected():
    with pytest.raises(FileError, match="larger than the limit of 64 MiB"):
        read_text("/dev/zero")


@pytest.mark.parametrize(
    "nested",
    [
        pytest.param(lambda n: '{"a":' * n + "1" + "}" * n, id="json"),
        pytest.param(lambda n: "[" * n + "]" * n, id="flow"),
        pytest.param(lambda n: "- " * n + "x", id="block"),
        pytest.param(lambda n: f"- &a {'[' * 50}{']' * 50}\n- {'[' * (n - 51)}*a{']' * (n - 51)}", id="alias"),
    ],
)
def test_nesting_limit(file, nested):
    assert len(read_documents(file(nested(limits.DEPTH)))) == 1
    for depth in (limits.DEPTH + 1, 100_000):
        with pytest.raises(FileError, match=f"limit of {limits.DEPTH} levels"):
            read_documents(file(nested(depth)))


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("anchor", "use", "allowed", "limit"),
    [
        pytest.param(f"[{'1,' * 999}]", "*a", 100, "100,000 values", id="values"),
        pytest.param("é" * (limits.MIB // 2), "*a", 16, "16 MiB", id="bytes"),
        pytest.param(f"{{? {'k' * limits.MIB} : 1}}", "{<<: *a}", 16, "16 MiB", id="merged-keys"),
    ],
)
def test_alias_limits(file, anchor, use, allowed, limit):
    def read(uses):
        return read_documents(file(f"- &a {anchor}\n" + f"- {use}\n" * uses))[0]

    first, *rest = read(allowed)
    assert rest == [first] * allowed
    with pytest.raises(FileError, match=f"the limit is {limit}"):
        read(allowed + 1)


def test_a_token_is_one_line(file):
    assert read_token(file(" hunter2\r\n\r\n".encode("utf-16"))) == "hunter2"
    with pytest.raises(FileError, match="several lines") as caught:
        read_token(file("hunter2\nhunter3\n"))
    assert "hunter" not in str(caught.value)


def test_a_token_in_a_block_at_the_end_of_a_kubeconfig_gets_no_newline(tmp_path):
    """kubectl completes the last line only of manifests."""
    (tmp_path / "config").write_text("users:\n- name: a\n  user:\n    token: >\n      secret")
    assert read_fields(tmp_path / "config")["users"]["a"]["token"] == "secret"
