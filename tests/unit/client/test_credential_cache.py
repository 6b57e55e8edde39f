"""Test when credentials are refreshed, and how often at most."""

import datetime
import os

import pytest

from opkit._client.auth.credential_cache import CredentialCache, LoadedCredentials
from opkit.errors import CredentialsError

START = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)


class Login:
    """Fake a credential source and a clock. Each read returns the value in `gives`."""

    def __init__(self):
        self.time, self.readings, self.gives = 0.0, 0, "token"
        self.files, self.is_cheap, self.lives, self.fails = (), False, None, None
        self.slow_files = ()
        self.keeper = CredentialCache(self.read, first_pause=5.0, now=lambda: self.time, wall=self.wall)

    def wall(self):
        return START + datetime.timedelta(seconds=self.time)

    def read(self):
        self.readings += 1
        if self.fails:
            raise CredentialsError(self.fails)
        expiration = None if self.lives is None else self.wall() + datetime.timedelta(seconds=self.lives)
        value = f"{self.gives}-{self.readings}" if self.gives == "new" else self.gives
        return LoadedCredentials((value,), self.files, self.is_cheap, expiration, self.slow_files)


@pytest.fixture
def login():
    return Login()


def test_credentials_without_expiry_are_read_once(login):
    login.keeper.start()
    login.time = 1e6
    assert login.keeper.renewed() == ("token",) and login.readings == 1


def test_credentials_are_refreshed_when_they_expire(login):
    login.gives, login.lives = "new", 100
    login.keeper.start()
    for login.time, readings in ((99, 1), (100, 2), (199, 2), (200, 3)):
        login.keeper.renewed()
        assert login.readings == readings


@pytest.mark.parametrize("lives", [0, -60])
def test_already_expired_credentials_are_used_until_rejected(login, lives):
    """They may come from a cache, or a clock may be wrong."""
    login.lives = lives
    value = login.keeper.start()
    login.time = 1000
    assert login.keeper.renewed() is value and login.readings == 1
    login.gives = "other"
    assert login.keeper.after_rejection(value) == ("other",)


def test_naive_expiration_is_utc(login):
    """This matches kopf."""
    login.keeper = CredentialCache(
        lambda: LoadedCredentials("t", expiration=datetime.datetime(2030, 1, 1, 0, 1)),
        now=lambda: login.time,
        wall=login.wall,
    )
    login.keeper.start()
    assert not login.keeper.is_due()
    login.time = 60
    assert login.keeper.is_due()


def test_changed_file_is_reread_at_once(login, tmp_path):
    file = tmp_path / "token"
    file.write_text("one")
    login.files, login.is_cheap = (str(file),), True
    value = login.keeper.start()
    assert login.keeper.renewed() is value and login.readings == 1
    file.write_text("longer")
    login.gives = "other"
    assert login.keeper.renewed() == ("other",)
    assert login.keeper.renewed() == ("other",) and login.readings == 2


@pytest.mark.parametrize("is_cheap", [True, False])
@pytest.mark.parametrize("has_others", [True, False])
def test_changed_ca_file_is_reread_within_a_minute(login, tmp_path, is_cheap, has_others):
    token, authority = tmp_path / "token", tmp_path / "ca.crt"
    token.write_text("t")
    authority.write_text("one")
    login.files, login.slow_files, login.is_cheap = (str(token),) * has_others, (str(authority),), is_cheap
    value = login.keeper.start()
    authority.write_text("the other")
    login.time = 59
    assert login.keeper.renewed() is value and login.readings == 1
    login.time = 60
    assert login.keeper.renewed() is not value and login.readings == 2


def test_changed_ca_file_is_reread_after_a_connection_failure(login, tmp_path):
    authority = tmp_path / "ca.crt"
    authority.write_text("one")
    login.slow_files, login.is_cheap = (str(authority),), True
    login.keeper.start()
    login.keeper.recheck_files()
    assert not login.keeper.is_due()
    authority.write_text("the other")
    assert not login.keeper.is_due()
    login.keeper.recheck_files()
    assert login.keeper.is_due() and login.keeper.renewed() and login.readings == 2


def test_file_replaced_through_a_symlink_is_reread(login, tmp_path):
    """The kubelet updates mounted volumes by switching a symlink."""
    for name in ("one", "two"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "token").write_text(name)
        os.utime(tmp_path / name / "token", (1, 1))
    (tmp_path / "now").symlink_to("one")
    login.files = (str(tmp_path / "now" / "token"),)
    login.keeper.start()
    (tmp_path / "now").unlink()
    (tmp_path / "now").symlink_to("two")
    assert login.keeper.is_due()


def test_changed_certificate_file_yields_a_new_value(login, tmp_path):
    """Sessions must be recreated although the path is the same."""
    file = tmp_path / "certificate"
    file.write_text("one")
    login.files = (str(file),)
    value = login.keeper.start()
    file.write_text("another")
    renewed = login.keeper.renewed()
    assert renewed == value and renewed is not value
    assert login.readings == 2


@pytest.mark.parametrize("is_cheap, readings", [(True, 2), (False, 1)], ids=["files", "plugin"])
def test_files_are_reread_each_minute_but_plugins_are_not_rerun(login, tmp_path, is_cheap, readings):
    """Some file systems have no modification times, and a plugin may open a browser."""
    login.files, login.is_cheap = (str(tmp_path / "token"),), is_cheap
    login.keeper.start()
    login.time = 59
    login.keeper.renewed()
    assert login.readings == 1
    login.time = 60
    login.keeper.renewed()
    assert login.readings == readings


def test_failed_refresh_keeps_the_credentials_logs_once_and_backs_off(login, caplog):
    login.lives = 100
    value = login.keeper.start()
    login.fails = "the plugin is broken"
    for login.time in range(100, 700):
        assert login.keeper.renewed() is value
    assert 5 <= login.readings <= 16
    assert caplog.text.count("the plugin is broken") == 1


@pytest.mark.rule("20.3")
@pytest.mark.parametrize("gives", ["token", "new"], ids=["same", "another"])
def test_plugin_runs_back_off_while_credentials_are_rejected(login, gives):
    login.gives = gives
    login.keeper.start()
    for login.time in range(60):
        for _ in range(20):
            login.keeper.after_rejection(login.keeper.value)
    assert 3 <= login.readings - 1 <= 5
    before = login.readings
    for login.time in range(600, 1200):
        login.keeper.after_rejection(login.keeper.value)
    assert 8 <= login.readings - before <= 11


def test_files_are_reread_each_second_while_credentials_are_rejected(login):
    login.is_cheap = True
    value = login.keeper.start()
    for login.time in range(60):
        login.keeper.after_rejection(value)
    login.gives = "other"
    login.time += 1
    assert login.keeper.after_rejection(value) == ("other",)


def test_changed_file_is_reread_despite_the_backoff(login, tmp_path):
    file = tmp_path / "token"
    login.files, login.is_cheap = (str(file),), True
    value = login.keeper.start()
    assert login.keeper.after_rejection(value) is None
    file.write_text("one")
    login.fails = "half of it is written"
    assert [login.keeper.renewed() for _ in range(9)] == [value] * 9 and login.readings == 3
    file.write_text("all of it")
    login.fails, login.gives = None, "other"
    assert login.keeper.renewed() == ("other",)


def test_accepted_credentials_reset_the_backoff(login):
    login.gives = "new"
    value = login.keeper.start()
    for login.time in range(0, 100, 2):
        newer = login.keeper.after_rejection(value)
        assert newer is not None and newer is not value
        login.keeper.mark_accepted(newer)
        value = newer


def test_many_rejections_of_one_token_cause_one_login(login):
    login.gives = "new"
    value = login.keeper.start()
    newer = login.keeper.after_rejection(value)
    assert [login.keeper.after_rejection(value) for _ in range(50)] == [newer] * 50 and login.readings == 2


def test_failed_first_login_raises(login):
    login.fails = "no way"
    with pytest.raises(CredentialsError, match="no way"):
        login.keeper.start()
    with pytest.raises(CredentialsError):
        _ = login.keeper.value
