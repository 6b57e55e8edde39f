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
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('', '', '', 0, 'infinity', '2db159b2-867f-49d0-ae97-ab6f58559eb4');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-changed', 'widgets.example.com', 'reconcile', 0, '2001-08-19 03:53:22.444142+00', '{"n":"changed","t":["MODIFIED"],"ns":"shop","g":7}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-delayed', 'widgets.example.com', 'reconcile', 0, '2052-05-01 15:46:42.444142+00', '{"n":"delayed","t":["ADDED","FINALIZER","MANUAL","MODIFIED","POLL","REQUEUE","RESYNC","RETRY","SECONDARY"],"ns":"shop","f":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-listed', 'widgets.example.com', 'reconcile', 1, '2001-08-19 03:36:42.444142+00', '{"n":"listed","t":["ADDED"],"l":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-resync', 'widgets.example.com', 'reconcile', 2, '2001-08-19 03:20:02.444142+00', '{"n":"resync","t":["RESYNC"],"ns":"shop","l":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-retrying', 'widgets.example.com', 'reconcile', 0, '2052-05-01 15:46:42.444142+00', '{"n":"retrying","t":["RETRY"],"ns":"shop","a":3,"c":2,"r":600.000,"x":1,"o":1}');
INSERT INTO opkit.entries (uid, resource, controller, priority, due, entry) VALUES ('uid-running', 'widgets.example.com', 'reconcile', 0, '2001-08-19 03:20:02.444142+00', '{"n":"running","t":["MANUAL"],"ns":"shop"}');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('', '', '', 0, '', 'infinity', 'infinity', 'c43f3c3e-eb23-4ea6-8736-ecd52bb55da3');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('uid-running', 'widgets.example.com', 'reconcile', 1798191202442611, 'old-worker', '2052-05-01 15:46:42.439828+00', '2001-08-19 03:20:02.43564+00', '{"n":"running","t":["ADDED"],"ns":"shop"}');
INSERT INTO opkit.holds (uid, resource, controller, token, holder, until, due, entry) VALUES ('uid-abandoned', 'widgets.example.com', 'reconcile', 1798191202443678, 'old-worker', '2001-08-19 03:20:02.443553+00', '2001-08-19 03:20:02.443079+00', '{"n":"abandoned","t":["ADDED"],"ns":"shop"}');
INSERT INTO opkit.layout (version) VALUES (1);
INSERT INTO opkit.starts (id, marker) VALUES (1, '3a291d29-1c53-49eb-98d4-3757792e43ab');
SELECT pg_catalog.setval('opkit.tokens', 1798191202443678, true);
ALTER TABLE ONLY opkit.entries
    ADD CONSTRAINT entries_pkey PRIMARY KEY (uid, resource, controller);
ALTER TABLE ONLY opkit.holds
    ADD CONSTRAINT holds_pkey PRIMARY KEY (uid, resource);
ALTER TABLE ONLY opkit.starts
    ADD CONSTRAINT starts_pkey PRIMARY KEY (id);
CREATE INDEX entries_by_due ON opkit.entries USING btree (((((length(resource))::text || resource) || controller)), priority, due);
