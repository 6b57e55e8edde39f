"""Where an operator is found by the same user, and by nobody else."""

import os
import stat

import pytest

from opkit._endpoints.status import sockets


@pytest.fixture(autouse=True)
def places(tmp_path, monkeypatch):
    """No operator but those of the test is found."""
    for name in ("XDG_RUNTIME_DIR", "TMPDIR"):
        (tmp_path / name).mkdir()
        monkeypatch.setenv(name, str(tmp_path / name))
    return tmp_path


@pytest.mark.rule("16.5")
def test_only_the_same_user_can_open_it():
    """The folder is closed to all others, whatever the umask."""
    before = os.umask(0)
    try:
        listener, path = sockets.listen()
    finally:
        os.umask(before)
    with listener:
        assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700
        assert sockets.live_sockets() == [path]
        assert sockets.pid_of(path) == os.getpid()


def test_a_folder_that_others_can_open_is_not_used(places):
    """Somebody else may have made it; there is another place."""
    (places / "XDG_RUNTIME_DIR" / f"opkit-{os.getuid()}").mkdir(mode=0o777)
    (places / "XDG_RUNTIME_DIR" / f"opkit-{os.getuid()}").chmod(0o777)
    listener, path = sockets.listen()
    with listener:
        assert path.parent.parent == places / "TMPDIR"


def test_what_a_killed_process_has_left_is_removed():
    """By whoever looks for operators, and by the next one that starts."""
    listener, dead = sockets.listen()
    listener.close()
    assert dead.exists()
    assert sockets.live_sockets() == [] and not dead.exists()

    listener, other = sockets.listen()
    listener.close()
    ancient = other.rename(other.with_name("999999999-0.sock"))
    listener, living = sockets.listen()
    with listener:
        assert not ancient.exists() and living.exists()


def test_a_read_only_file_system_has_a_place_left(places, monkeypatch):
    """Pods are often run with one, and `kubectl exec` should find the operator there, too."""
    for name in ("XDG_RUNTIME_DIR", "TMPDIR"):
        monkeypatch.delenv(name)
    assert [str(folder.parent) for folder in sockets.folders()] == ["/tmp", "/dev/shm"]
    monkeypatch.setattr(sockets, "_USUAL", ("/proc/nowhere", str(places)))
    listener, path = sockets.listen()
    with listener:
        assert path.parent.parent == places and sockets.live_sockets() == [path]


def test_where_there_is_no_folder_it_says_so(monkeypatch):
    """As on a read-only file system."""
    monkeypatch.delenv("XDG_RUNTIME_DIR")
    monkeypatch.setenv("TMPDIR", "/proc/nowhere")
    with pytest.raises(OSError):
        sockets.listen()
