"""Store versioned objects with a change history and watches, as etcd does. Nothing is validated here."""
