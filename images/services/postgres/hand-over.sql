-- Makes `app` the owner of what `postgres` has created in this database, so that migrations can alter it. REASSIGN OWNED refuses that
-- role. Parts of extensions, and objects that need a superuser as their owner, stay as they are.
WITH object (step, catalog, id, owner) AS (
    SELECT 1, tableoid, oid, nspowner FROM pg_catalog.pg_namespace WHERE nspname !~ '^pg_'
    UNION ALL SELECT 2, tableoid, oid, relowner FROM pg_catalog.pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND relpersistence <> 't'
    UNION ALL SELECT 3, tableoid, oid, relowner FROM pg_catalog.pg_class WHERE relkind = 'S' AND relpersistence <> 't'
    UNION ALL SELECT 3, tableoid, oid, typowner FROM pg_catalog.pg_type
    UNION ALL SELECT 3, tableoid, oid, proowner FROM pg_catalog.pg_proc WHERE prokind = 'a' OR prolang NOT IN (12, 13) -- internal, C
    UNION ALL SELECT 3, tableoid, oid, oprowner FROM pg_catalog.pg_operator
    UNION ALL SELECT 3, tableoid, oid, collowner FROM pg_catalog.pg_collation
    UNION ALL SELECT 3, tableoid, oid, stxowner FROM pg_catalog.pg_statistic_ext
    UNION ALL SELECT 3, tableoid, oid, cfgowner FROM pg_catalog.pg_ts_config
    UNION ALL SELECT 3, tableoid, oid, dictowner FROM pg_catalog.pg_ts_dict
    UNION ALL SELECT 3, 'pg_catalog.pg_largeobject'::regclass, oid, lomowner FROM pg_catalog.pg_largeobject_metadata
), own AS MATERIALIZED (
    -- 10 is `postgres`, and lower ids than 16384 are PostgreSQL's own.
    SELECT * FROM object WHERE owner = 10 AND (id >= 16384 OR catalog = 'pg_catalog.pg_largeobject'::regclass) AND NOT EXISTS (
        SELECT FROM pg_catalog.pg_depend WHERE classid = catalog AND objid = id AND objsubid = 0
        -- The sequence of a column follows its table.
        AND (deptype IN ('e', 'i') OR deptype = 'a' AND step = 3 AND classid = 'pg_catalog.pg_class'::regclass)
    )
)
SELECT format('ALTER %s %s OWNER TO app', replace(type, 'statistics object', 'statistics'), identity)
FROM own, pg_catalog.pg_identify_object(catalog, id, 0) WHERE coalesce(schema, '') !~ '^pg_' ORDER BY step \gexec
