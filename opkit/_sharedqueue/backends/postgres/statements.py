"""
Define the SQL statements of `PostgresBackend`.

Their plans must be good without statistics, which a new table lacks, and at any table size, because plans are cached.
Each statement therefore has only one access path: the primary key, the ctid, or the index of due times, which no
single-column condition can use. `OFFSET 0` keeps a subquery from becoming a join.

Each statement is its own transaction, so a stalled client never holds a lock.
"""

LAYOUT = 1
"""The version of the queue's database schema. A database with a higher version was set up by a newer opkit."""

SILENCE = 5.0
"""The idle time in seconds after which the LISTEN connection is tested, because it can break unnoticed."""

SETTINGS = {
    "default_transaction_isolation": "read committed",
    "enable_seqscan": "off",
    "jit": "off",
    "plan_cache_mode": "force_generic_plan",
    "synchronous_commit": "on",
}

READ_LAYOUT = "SELECT version FROM layout"

LOCK_LAYOUT = "SELECT pg_advisory_xact_lock(hashtext('opkit'), hashtext($1))"

# The "C" collation is faster, and its indexes survive locale upgrades. Rows churn too fast for the default autovacuum
# settings. The unlogged table is empty after a crash, a promotion or a restore, which reveals possible data loss.
MAKE = f"""
CREATE TABLE IF NOT EXISTS entries (
    uid text COLLATE "C", resource text COLLATE "C", controller text COLLATE "C",
    priority int NOT NULL, due timestamptz NOT NULL, entry text NOT NULL,
    PRIMARY KEY (uid, resource, controller)
) WITH (fillfactor = 80, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000,
    autovacuum_vacuum_cost_delay = 0);
CREATE INDEX IF NOT EXISTS entries_by_due
    ON entries ((length(resource)::text || resource || controller), priority, due);
CREATE TABLE IF NOT EXISTS holds (
    uid text COLLATE "C", resource text COLLATE "C", controller text COLLATE "C" NOT NULL,
    token bigint NOT NULL, holder text NOT NULL, until timestamptz NOT NULL,
    due timestamptz NOT NULL, entry text NOT NULL,
    PRIMARY KEY (uid, resource)
) WITH (fillfactor = 60, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000,
    autovacuum_vacuum_cost_delay = 0);
CREATE SEQUENCE IF NOT EXISTS tokens;
CREATE UNLOGGED TABLE IF NOT EXISTS starts (id int PRIMARY KEY, marker text NOT NULL);
CREATE TABLE IF NOT EXISTS layout AS SELECT {LAYOUT} AS version;
"""

# Changes nothing, but fails on a read-only server.
CHECK_WRITABLE = "DELETE FROM entries WHERE false"

# Each table has a marker row, so that emptying any of them changes the identity.
IDENTITY = """
SELECT concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), starts.marker, entries.entry, holds.entry)
FROM starts, entries, holds
WHERE (entries.uid, entries.resource, entries.controller) = ('', '', '') AND (holds.uid, holds.resource) = ('', '')
"""

MARK = """
WITH start AS (
    INSERT INTO starts VALUES (1, gen_random_uuid()) ON CONFLICT DO NOTHING
), entry AS (
    INSERT INTO entries VALUES ('', '', '', 0, 'infinity', gen_random_uuid()) ON CONFLICT DO NOTHING
)
INSERT INTO holds VALUES ('', '', '', 0, '', 'infinity', 'infinity', gen_random_uuid()) ON CONFLICT DO NOTHING
"""

# The operator's name is another marker row, which every release ignores. Unlike DO NOTHING, the update returns a row
# that a concurrent client has just inserted.
RECORD_OPERATOR = """
INSERT INTO entries VALUES ('', '', 'operator', 0, 'infinity', $1)
ON CONFLICT (uid, resource, controller) DO UPDATE SET entry = entries.entry RETURNING entry
"""

# Shared by `put` and `done`: write `arriving` if there is no row, or if the row that it was merged with is unchanged.
# That row is identified by its ctid and xmin.
_WRITE = """
added AS (
    INSERT INTO entries
    SELECT uid, $1, $2, priority, due, entry FROM arriving WHERE entry IS NOT NULL AND place IS NULL
    ON CONFLICT DO NOTHING RETURNING uid, pg_notify(current_schema(), $3)
), merged AS (
    UPDATE entries SET priority = arriving.priority, due = arriving.due, entry = arriving.entry
    FROM arriving WHERE place IS NOT NULL AND entries.ctid = place AND entries.xmin::text = writer
    RETURNING entries.uid, pg_notify(current_schema(), $3)
), written AS (
    SELECT uid FROM added UNION ALL SELECT uid FROM merged
)
"""

_ARRIVING = """
    SELECT uid, token, priority, coalesce($4, now()) + rest * interval '1 second' AS due, entry,
        split_part(version, ' ', 1)::tid AS place, split_part(version, ' ', 2) AS writer
    FROM json_to_recordset($5)
        AS given (uid text, token bigint, priority int, rest float8, entry text, version text)
"""

_WAITING = """
LEFT JOIN LATERAL (
    SELECT extract(epoch FROM due - now())::float8 AS rest, entry, concat(ctid, ' ', xmin) AS version
    FROM entries WHERE (uid, resource, controller) = (one.uid, $1, $2) AND NOT is_over OFFSET 0
) AS waiting ON true
"""

# Returns the entries that could not be written, with the conflicting rows.
PUT = f"""
WITH arriving AS MATERIALIZED ({_ARRIVING}), {_WRITE}
SELECT uid, token, is_over, now() AS moment, waiting.*
FROM (SELECT uid, token, false AS is_over FROM arriving WHERE uid NOT IN (SELECT uid FROM written)) AS one {_WAITING}
"""

# Returns the existing claims, and whether each was released; an unmerged row prevents that. The commit can be
# asynchronous: if it is lost, the claim expires and the object is reconciled once more.
END = f"""
WITH ours AS MATERIALIZED (
    SELECT given.* FROM ({_ARRIVING}) AS given CROSS JOIN LATERAL (
        SELECT FROM holds WHERE (uid, resource, token) = (given.uid, $1, given.token) AND (until <= now() OR NOT $6)
        FOR UPDATE
    ) AS hold
), arriving AS (SELECT * FROM ours), {_WRITE}, over AS (
    DELETE FROM holds WHERE resource = $1 AND uid = ANY (ARRAY(
        SELECT uid FROM ours WHERE entry IS NULL UNION ALL SELECT uid FROM written
    )) RETURNING uid, pg_notify(current_schema(), $3)
)
SELECT uid, token, is_over, now() AS moment, waiting.*, set_config('synchronous_commit', 'off', true)
FROM (SELECT uid, token, uid IN (SELECT uid FROM over) AS is_over FROM ours OFFSET 0) AS one {_WAITING}
"""

# The length prefix makes the concatenation unambiguous.
_QUEUE = "length({0})::text || {0} || {1}"
_OF_QUEUE = f"{_QUEUE.format('resource', 'controller')} = {_QUEUE.format('$1', '$2')} AND priority = kind.priority"
_IS_FREE = "NOT EXISTS (SELECT FROM holds WHERE (uid, resource) = (entries.uid, entries.resource) OFFSET 0)"


def _due(first: int, last: int, limit: str) -> str:
    """Return a query that locks up to `limit` due entries of each priority from `first` to `last`."""
    return f"""
    SELECT found.* FROM generate_series({first}, {last}) AS kind (priority) CROSS JOIN LATERAL (
        SELECT uid, due, entry FROM entries WHERE {_OF_QUEUE} AND due <= now() AND {_IS_FREE}
        ORDER BY due LIMIT {limit} FOR UPDATE SKIP LOCKED
    ) AS found"""


# The last row describes the remaining entries: when the next is due, and whether due ones are blocked by claims.
_CLAIM = f"""
held AS (
    INSERT INTO holds
    SELECT uid, $1, $2,
        (SELECT setval('tokens', greatest(nextval('tokens'), extract(epoch FROM clock_timestamp()) * 1000000)::bigint)),
        $4, now() + $5 * interval '1 second', due, entry
    FROM due ORDER BY uid ON CONFLICT DO NOTHING RETURNING *
), gone AS (
    DELETE FROM entries WHERE resource = $1 AND controller = $2 AND uid = ANY (ARRAY(SELECT uid FROM held))
)
SELECT uid, token, extract(epoch FROM due - now())::float8 AS rest, entry, false AS is_stuck FROM held
UNION ALL
SELECT NULL, NULL, extract(epoch FROM min(later.due) - now())::float8, NULL, count(stuck.uid) > 0
FROM generate_series(0, 2) AS kind (priority) LEFT JOIN LATERAL (
    SELECT due FROM entries WHERE {_OF_QUEUE} AND due > now() AND {_IS_FREE} ORDER BY due LIMIT 1
) AS later ON true LEFT JOIN LATERAL (
    SELECT uid FROM entries WHERE {_OF_QUEUE} AND due <= now() AND uid NOT IN (SELECT uid FROM held) LIMIT 1
) AS stuck ON true
"""

TAKE = f"""
WITH due AS MATERIALIZED ({_due(0, 2, "$3")} LIMIT $3), {_CLAIM}
WHERE (SELECT count(*) FROM held) < $3
"""

# Takes up to $3 entries of high priority, and up to $6 of low priority.
TAKE_SPLIT = f"""
WITH due AS MATERIALIZED (({_due(0, 0, "$3")}) UNION ALL ({_due(1, 2, "$6")} ORDER BY due LIMIT $6)), {_CLAIM}
WHERE (SELECT count(*) FROM held) < $3 + $6 AND CASE kind.priority WHEN 0 THEN $3 ELSE $6 END > 0
"""

EXTEND = """
UPDATE holds SET until = now() + $4 * interval '1 second'
FROM unnest($1::text[], $2::text[], $3::bigint[]) AS given (uid, resource, token)
WHERE holds.uid = ANY ($1) AND (holds.uid, holds.resource, holds.token) = (given.uid, given.resource, given.token)
    AND until > now()
RETURNING holds.uid, holds.resource, holds.token
"""

CANCEL = "DELETE FROM entries WHERE resource = $1 AND controller = $2 AND uid = ANY ($3::text[])"

OVERDUE = """
SELECT uid, resource, controller, token, extract(epoch FROM due - now())::float8 AS rest, entry
FROM holds WHERE until <= now()
"""

WAITING = """
SELECT uid, resource, controller, extract(epoch FROM due - now())::float8 AS rest, entry, holder,
    extract(epoch FROM until - now())::float8 AS left
FROM (
    SELECT uid, resource, controller, due, entry, holder, until FROM holds
    UNION ALL
    SELECT uid, resource, controller, due, entry, NULL, NULL FROM entries
) AS found
WHERE uid <> '' AND resource = coalesce($1, resource) AND uid = coalesce($2, uid)
ORDER BY holder IS NULL, due LIMIT $3
"""

FAILED = """
SELECT uid, resource, controller, extract(epoch FROM due - now())::float8 AS rest, entry
FROM (
    SELECT uid, resource, controller, due, entry FROM holds
    UNION ALL
    SELECT uid, resource, controller, due, entry FROM entries
) AS found
WHERE strpos(entry, ',"e":') > 0 LIMIT $1
"""

COUNTS = """
SELECT resource, controller, sum(due)::int AS due, sum(scheduled)::int AS scheduled, sum(held)::int AS held
FROM (
    SELECT resource, controller, count(*) FILTER (WHERE due <= now()) AS due,
        count(*) FILTER (WHERE due > now()) AS scheduled, 0 AS held
    FROM entries WHERE uid <> '' GROUP BY resource, controller
    UNION ALL
    SELECT resource, controller, 0, 0, count(*) FROM holds WHERE uid <> '' GROUP BY resource, controller
) AS found GROUP BY resource, controller
"""
