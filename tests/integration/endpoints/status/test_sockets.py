"""Test the location and permissions of status sockets."""

import os
import stat

import pytest

from opkit._endpoints.status import sockets


@pytest.fixture(autouse=True)
def places(tmp_path, monkeypatch):
    """Hide other operators on this machine."""
    for name in ("XDG_RUNTIME_DIR", "TMPDIR"):
        (tmp_path / name).mkdir()
        monkeypatch.setenv(name, str(tmp_path / name))
    return tmp_path


def test_socket_directory_is_private_regardless_of_umask():
    before = os.umask(0)
    try:
        listener, path = sockets.listen()
    finally:
        os.umask(before)
    with listener:
        assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700
        assert sockets.live_sockets() == [path]
        assert sockets.pid_of(path) == os.getpid()


def test_directory_that_others_can_access_is_skipped(places):
    """Another user may have created it."""
    (places / "XDG_RUNTIME_DIR" / f"opkit-{os.getuid()}").mkdir(mode=0o777)
    (places / "XDG_RUNTIME_DIR" / f"opkit-{os.getuid()}").chmod(0o777)
    listener, path = sockets.listen()
    with listener:
        assert path.parent.parent == places / "TMPDIR"


def test_stale_sockets_are_removed_on_discovery_and_on_listen():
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


def test_read_only_file_system_falls_back_to_dev_shm(places, monkeypatch):
    """Pods often have one, and `opkit status` must still work through `kubectl exec`."""
    for name in ("XDG_RUNTIME_DIR", "TMPDIR"):
        monkeypatch.delenv(name)
    assert [str(folder.parent) for folder in sockets.folders()] == ["/tmp", "/dev/shm"]
    monkeypatch.setattr(sockets, "_USUAL", ("/proc/nowhere", str(places)))
    listener, path = sockets.listen()
    with listener:
        assert path.parent.parent == places and sockets.live_sockets() == [path]


def test_listen_raises_without_a_writable_directory(monkeypatch):
    monkeypatch.delenv("XDG_RUNTIME_DIR")
    monkeypatch.setenv("TMPDIR", "/proc/nowhere")
    with pytest.raises(OSError):
        sockets.listen()


def test_a_file_that_is_not_a_socket_is_kept():
    listener, path = sockets.listen()
    with listener:
        (other := path.with_name("notes.sock")).write_text("mine")
        assert sockets.live_sockets() == [path] and other.exists()
