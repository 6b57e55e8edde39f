SELECT pg_catalog.set_config('search_path', '', false);
CREATE SCHEMA opkit;
CREATE TABLE opkit.entries (
    uid text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    controller text NOT NULL COLLATE pg_catalog."C",
    priority integer NOT NULL,
    due timestamp with time zone NOT NULL,
    entry text NOT NULL
)
WITH (fillfactor='80', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='5000', autovacuum_vacuum_cost_delay='0');
CREATE TABLE opkit.holds (
    uid text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    controller text NOT NULL COLLATE pg_catalog."C",
    token bigint NOT NULL,
    holder text NOT NULL,
    until timestamp with time zone NOT NULL,
    due timestamp with time zone NOT NULL,
    entry text NOT NULL
)
WITH (fillfactor='60', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='5000', autovacuum_vacuum_cost_delay='0');
CREATE TABLE opkit.layout (
    version integer
);
CREATE UNLOGGED TABLE opkit.starts (
    id integer NOT NULL,
    marker text NOT NULL
);
CREATE SEQUENCE opkit.tokens
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('', '', '', 0, 'infinity', '9a90aa32-6e45-4ab6-9df3-d11be0c1c31a');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-changed', 'widgets.example.com', 'reconcile', 0, '2001-08-26 14:29:59.178374+00', '{"n":"changed","t":["MODIFIED"],"ns":"shop","g":7}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-delayed', 'widgets.example.com', 'reconcile', 0, '2052-05-09 02:23:19.178374+00', '{"n":"delayed","t":["ADDED","FINALIZER","MANUAL","MODIFIED","POLL","REQUEUE","RESYNC","RETRY","SECONDARY"],"ns":"shop","f":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-listed', 'widgets.example.com', 'reconcile', 1, '2001-08-26 14:13:19.178374+00', '{"n":"listed","t":["ADDED"],"l":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-resync', 'widgets.example.com', 'reconcile', 2, '2001-08-26 13:56:39.178374+00', '{"n":"resync","t":["RESYNC"],"ns":"shop","l":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-retrying', 'widgets.example.com', 'reconcile', 0, '2052-05-09 02:23:19.178374+00', '{"n":"retrying","t":["RETRY"],"ns":"shop","a":3,"c":2,"r":600.000,"x":1,"o":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-running', 'widgets.example.com', 'reconcile', 0, '2001-08-26 13:56:39.178374+00', '{"n":"running","t":["MANUAL"],"ns":"shop"}');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('', '', '', 0, '', 'infinity', 'infinity', '7457d0b3-ef04-4350-a859-abbc49e8ebf8');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('uid-running', 'widgets.example.com', 'reconcile', 1798834199174708, 'old-worker', '2052-05-09 02:23:19.168778+00', '2001-08-26 13:56:39.163907+00', '{"n":"running","t":["ADDED"],"ns":"shop"}');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('uid-abandoned', 'widgets.example.com', 'reconcile', 1798834199177132, 'old-worker', '2001-08-26 13:56:39.176779+00', '2001-08-26 13:56:39.175901+00', '{"n":"abandoned","t":["ADDED"],"ns":"shop"}');
INSERT INTO opkit.layout (version) VALUES (1);
INSERT INTO opkit.starts (id, marker) VALUES (1, '95317dd1-38b3-4575-a358-227ba7f9f0ba');
SELECT pg_catalog.setval('opkit.tokens', 1798834199177132, true);
ALTER TABLE ONLY opkit.entries
    ADD CONSTRAINT entries_pkey PRIMARY KEY (uid, resource, controller);
ALTER TABLE ONLY opkit.holds
    ADD CONSTRAINT holds_pkey PRIMARY KEY (uid, resource);
ALTER TABLE ONLY opkit.starts
    ADD CONSTRAINT starts_pkey PRIMARY KEY (id);
CREATE INDEX entries_by_due ON opkit.entries USING btree (((((length(resource))::text || resource) || controller)), priority, due);
