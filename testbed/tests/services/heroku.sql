--
-- PostgreSQL database dump
--

SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);

CREATE SCHEMA _heroku;
ALTER SCHEMA _heroku OWNER TO heroku_admin;
ALTER SCHEMA public OWNER TO u4kq8;

CREATE EXTENSION IF NOT EXISTS citext WITH SCHEMA heroku_ext;
COMMENT ON EXTENSION citext IS 'case-insensitive strings';
CREATE EXTENSION IF NOT EXISTS pg_stat_statements WITH SCHEMA heroku_ext;

CREATE FUNCTION _heroku.validate_extension() RETURNS event_trigger
    LANGUAGE plpgsql SECURITY DEFINER
    AS $$BEGIN RAISE 'only on Heroku'; END$$;

CREATE FUNCTION public.greeting() RETURNS text
    LANGUAGE sql
    AS $_$SELECT '
ALTER TABLE notes OWNER TO nobody;'$_$;
ALTER FUNCTION public.greeting() OWNER TO u4kq8;

CREATE TABLE public.notes (
    title heroku_ext.citext
);
ALTER TABLE public.notes OWNER TO u4kq8;

COPY public.notes (title) FROM stdin;
first
it's the second;
\.

GRANT USAGE ON SCHEMA heroku_ext TO u4kq8 WITH GRANT OPTION;
ALTER DEFAULT PRIVILEGES FOR ROLE u4kq8 GRANT SELECT ON TABLES TO analyst;

CREATE EVENT TRIGGER validate_extension ON ddl_command_end
   EXECUTE FUNCTION _heroku.validate_extension();
ALTER EVENT TRIGGER validate_extension OWNER TO heroku_admin;

--
-- PostgreSQL database dump complete
--
