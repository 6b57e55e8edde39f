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
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('', '', '', 0, 'infinity', '3a33d595-43c0-4690-bfa0-e4a169417428');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-changed', 'widgets.example.com', 'reconcile', 0, '2001-08-30 12:46:06.337115+00', '{"n":"changed","t":["MODIFIED"],"ns":"shop","g":7}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-delayed', 'widgets.example.com', 'reconcile', 0, '2052-05-13 00:39:26.337115+00', '{"n":"delayed","t":["ADDED","FINALIZER","MANUAL","MODIFIED","POLL","REQUEUE","RESYNC","RETRY","SECONDARY"],"ns":"shop","f":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-listed', 'widgets.example.com', 'reconcile', 1, '2001-08-30 12:29:26.337115+00', '{"n":"listed","t":["ADDED"],"l":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-resync', 'widgets.example.com', 'reconcile', 2, '2001-08-30 12:12:46.337115+00', '{"n":"resync","t":["RESYNC"],"ns":"shop","l":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-retrying', 'widgets.example.com', 'reconcile', 0, '2052-05-13 00:39:26.337115+00', '{"n":"retrying","t":["RETRY"],"ns":"shop","a":3,"c":2,"r":600.000,"x":1,"o":1,"e":"no \"shop\" in the zone"}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-running', 'widgets.example.com', 'reconcile', 0, '2001-08-30 12:12:46.337115+00', '{"n":"running","t":["MANUAL"],"ns":"shop"}');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('', '', '', 0, '', 'infinity', 'infinity', 'a320b524-c40d-4f83-b3e1-130f970551f6');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('uid-running', 'widgets.example.com', 'reconcile', 1799173566329133, 'old-worker', '2052-05-13 00:39:26.324844+00', '2001-08-30 12:12:46.318694+00', '{"n":"running","t":["ADDED"],"ns":"shop"}');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('uid-abandoned', 'widgets.example.com', 'reconcile', 1799173566335873, 'old-worker', '2001-08-30 12:12:46.335237+00', '2001-08-30 12:12:46.3303+00', '{"n":"abandoned","t":["ADDED"],"ns":"shop"}');
INSERT INTO opkit.layout (version) VALUES (1);
INSERT INTO opkit.starts (id, marker) VALUES (1, 'ced85df6-590e-42a5-86d1-ee1ee529d8d4');
SELECT pg_catalog.setval('opkit.tokens', 1799173566335873, true);
ALTER TABLE ONLY opkit.entries
    ADD CONSTRAINT entries_pkey PRIMARY KEY (uid, resource, controller);
ALTER TABLE ONLY opkit.holds
    ADD CONSTRAINT holds_pkey PRIMARY KEY (uid, resource);
ALTER TABLE ONLY opkit.starts
    ADD CONSTRAINT starts_pkey PRIMARY KEY (id);
CREATE INDEX entries_by_due ON opkit.entries USING btree (((((length(resource))::text || resource) || controller)), priority, due);
