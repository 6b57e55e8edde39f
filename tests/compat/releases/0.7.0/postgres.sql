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
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('', '', '', 0, 'infinity', 'c86c2cc7-b031-4788-921f-fc55fef5442e');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-changed', 'widgets.example.com', 'reconcile', 0, '2001-09-04 02:09:29.660952+00', '{"n":"changed","t":["MODIFIED"],"ns":"shop","g":7}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-delayed', 'widgets.example.com', 'reconcile', 0, '2052-05-17 14:02:49.660952+00', '{"n":"delayed","t":["ADDED","FINALIZER","MANUAL","MODIFIED","POLL","REQUEUE","RESYNC","RETRY","SECONDARY"],"ns":"shop","f":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-listed', 'widgets.example.com', 'reconcile', 1, '2001-09-04 01:52:49.660952+00', '{"n":"listed","t":["ADDED"],"l":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-resync', 'widgets.example.com', 'reconcile', 2, '2001-09-04 01:36:09.660952+00', '{"n":"resync","t":["RESYNC"],"ns":"shop","l":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-retrying', 'widgets.example.com', 'reconcile', 0, '2052-05-17 14:02:49.660952+00', '{"n":"retrying","t":["RETRY"],"ns":"shop","a":3,"c":2,"r":600.000,"x":1,"o":1,"e":"no \"shop\" in the zone"}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-running', 'widgets.example.com', 'reconcile', 0, '2001-09-04 01:36:09.660952+00', '{"n":"running","t":["MANUAL"],"ns":"shop"}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('', '', 'operator', 0, 'infinity', 'widgets.example.com');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('', '', '', 0, '', 'infinity', 'infinity', 'aa2c2ef4-4bad-49de-87d6-15563b04c534');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('uid-running', 'widgets.example.com', 'reconcile', 1799567369658154, 'old-worker', '2052-05-17 14:02:49.652786+00', '2001-09-04 01:36:09.648166+00', '{"n":"running","t":["ADDED"],"ns":"shop"}');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('uid-abandoned', 'widgets.example.com', 'reconcile', 1799567369660071, 'old-worker', '2001-09-04 01:36:09.659759+00', '2001-09-04 01:36:09.659062+00', '{"n":"abandoned","t":["ADDED"],"ns":"shop"}');
INSERT INTO opkit.layout (version) VALUES (1);
INSERT INTO opkit.starts (id, marker) VALUES (1, 'ee7050bc-a0f4-4965-97ec-54ca13cdd432');
SELECT pg_catalog.setval('opkit.tokens', 1799567369660071, true);
ALTER TABLE ONLY opkit.entries
    ADD CONSTRAINT entries_pkey PRIMARY KEY (uid, resource, controller);
ALTER TABLE ONLY opkit.holds
    ADD CONSTRAINT holds_pkey PRIMARY KEY (uid, resource);
ALTER TABLE ONLY opkit.starts
    ADD CONSTRAINT starts_pkey PRIMARY KEY (id);
CREATE INDEX entries_by_due ON opkit.entries USING btree (((((length(resource))::text || resource) || controller)), priority, due);
