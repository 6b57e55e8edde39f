"""
What becomes of an object when a client sends only what it wants changed; and who owns which of its fields.

    patches            merge patches and JSON patches
    field_rules        how the value at some place is merged: by a schema, or by the type of a built-in kind
    strategic          strategic merge patches, which built-in kinds take
    fieldsets          sets of fields, as `managedFields` holds them
    managers           who owns which fields
    typed              what is refused before it is merged by server-side apply
    server_side_apply  a manager's configuration merged into an object, with fields of others protected

Pure: documents that are the caller's own go in, merged ones come out. Nothing is stored.
"""
