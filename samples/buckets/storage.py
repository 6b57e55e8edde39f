"""Call the storage service, and translate its errors for opkit. Replace this with your provider's client."""

from typing import Any
from urllib.parse import quote

import aiohttp

import opkit


class StorageError(opkit.TemporaryError):
    """Report an error response to the bucket's user. Unlike aiohttp's error, this carries no credentials."""

    def __init__(self, status: int) -> None:
        super().__init__(f"the storage service responded with {status}")
        self.status = status


def open_session(url: str) -> aiohttp.ClientSession:
    """Return a session for the service at `url`. Its timeout is well below the grace period of `create_once`."""
    return aiohttp.ClientSession(url, timeout=aiohttp.ClientTimeout(total=20))


class Storage:
    """Manage the buckets of one account. Each method raises `opkit.Throttled` if the account is over its rate limit."""

    def __init__(self, session: aiohttp.ClientSession, api_key: str) -> None:
        self._session = session
        self._headers = {"Authorization": f"Bearer {api_key.strip()}"}

    async def create(self, tag: str) -> str:
        """Create a bucket, and return its ID. Each call makes a new one, even with the same tag."""
        try:
            return str((await self._request("POST", "/buckets", json={"tag": tag}))["id"])
        except aiohttp.ClientConnectorError as error:  # nothing was sent
            raise opkit.NotCreated(str(error)) from error
        except StorageError as error:
            if error.status in (400, 401, 403):  # a 5xx or a timeout may hide a success
                raise opkit.NotCreated(str(error)) from error
            raise

    async def find(self, tag: str) -> str | None:
        """Return the ID of the bucket with this tag, or `None`."""
        found = await self._request("GET", "/buckets", params={"tag": tag})
        return str(found[0]["id"]) if found else None

    async def get(self, bucket_id: str) -> dict[str, str] | None:
        """Return what an application needs to connect to a bucket, or `None` if that does not exist."""
        found = await self._request("GET", f"/buckets/{quote(bucket_id, safe='')}", missing_ok=True)
        return None if found is None else {key: found[key] for key in ("id", "url", "accessKey")}

    async def delete(self, bucket_id: str) -> None:
        """Delete a bucket, if it exists."""
        await self._request("DELETE", f"/buckets/{quote(bucket_id, safe='')}", missing_ok=True)

    async def _request(self, method: str, path: str, *, missing_ok: bool = False, **options: Any) -> Any:
        request = self._session.request(method, path, headers=self._headers, allow_redirects=False, **options)
        async with request as response:
            if response.status == 429:
                raise opkit.Throttled(response.headers.get("Retry-After"))
            if response.status == 404 and missing_ok:
                return None
            if response.status >= 300:
                raise StorageError(response.status)
            return await response.json()
