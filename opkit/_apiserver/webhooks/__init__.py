"""
Call an operator's admission and conversion webhooks as kube-apiserver does.

Only registered webhooks are called: stored webhook configurations and a CRD's `spec.conversion` have no effect. In the
event loop that serves the store, register them, or replace the earlier ones, with

    from opkit._apiserver.webhooks.transport import install

    install(store.webhooks, registration, call)

- `registration` is the JSON from `opkit._registry.plan.simulated_webhooks.registration`, or `None` to remove them.
- `await call(path, review, timeout)` returns the decoded response, as `WebhookHost.respond` does. It may forward the
  review to another thread or process. If it raises an exception or times out, the webhook's failure policy applies.

Earlier writes are neither reviewed nor converted, so apply manifests of custom objects once `call` can respond.

The store is synchronous, so a request that needs a response is abandoned before it has changed anything, and is run
again once the response has arrived: see `exchange`. Code that uses the store outside an `Exchange` skips admission, and
can't convert objects.
"""
