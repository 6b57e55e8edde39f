"""Send HTTP requests and run watches, through aiohttp and kopf."""
