-- Brings the app's database up to date. It can run any number of times.

-- Until hand-over.sql has made the app their owner.
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app;
ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO app;
ALTER DEFAULT PRIVILEGES GRANT ALL ON SCHEMAS TO app;

-- Data of an earlier version knows no locale but C.
SELECT pg_import_system_collations('pg_catalog') WHERE NOT EXISTS (SELECT FROM pg_collation WHERE collname = 'en_US.utf8');

SELECT format('ALTER EXTENSION %I UPDATE', name) FROM pg_available_extensions WHERE installed_version <> default_version \gexec
