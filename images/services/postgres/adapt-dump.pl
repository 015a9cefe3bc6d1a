# Passes SQL from standard input to standard output, without what ties a dump to the server that it came from: owners, roles, databases
# and tablespaces. Rows, strings and the numbers of lines stay as they are. Fails if the SQL is truncated.
#
# $ROLES has the roles that exist here, one in each line. Only they keep their privileges.
# $VERSION is the major version of the server.
# The file $LEFT_OUT gets the lines in which an export has named what it lacks.
use strict;
use warnings;

my $name = qr/(?:"(?:[^"]|"")+"|[\w\$\x80-\xff]+)/;
my %exists = map { $_ => 1 } 'PUBLIC', split /\n/, $ENV{ROLES};
# The statement so far, and the comments before it.
my ($statement, $comments) = ('', '');
# The pattern that closes the current string, and the depth of comments.
my ($closing, $depth) = (undef, 0);
my ($is_pg_dump, $open_dumps, $in_rows, $has_created, $backslashes) = (0, 0, 0, 0, 0);
my ($database, $database_with_objects) = ('');
my (%left_out, %extensions);

sub fail { print STDERR "@_\n"; exit 1 }

sub leave_out {
    my ($what) = @_;
    $left_out{$what}++ if $what;
    return '';
}

# Returns the SQL to run instead of a statement. It has no line breaks unless it is the statement itself.
sub adapt {
    local ($_) = @_;
    $backslashes = $1 eq 'off' if /^SET standard_conforming_strings = '?(on|off)/;
    return leave_out() if /^SET (?:SESSION AUTHORIZATION|ROLE|default_tablespace)\b/i;
    return leave_out() if /^SET transaction_timeout\b/;
    # An internal option of PostgreSQL 17.12, which an earlier pg_dump takes for the user's.
    return leave_out() if /^ALTER\b.*\sSET \(pg_attver=\d+\);$/s;
    return $_ if /^(?:SET|SELECT pg_catalog\.set_config)\b/;
    return leave_out() if /^ALTER\b.*\sOWNER TO $name;$/is && !/^ALTER TABLE\b.*,\s*OWNER TO/is;
    return leave_out('settings of databases') if /^ALTER (?:DATABASE $name|ROLE $name IN DATABASE $name) SET\b/i;
    return leave_out() if /^(?:CREATE|ALTER|DROP|COMMENT ON) DATABASE\b/i || /^UPDATE pg_catalog\.pg_database\b/;
    return leave_out() if /^(?:GRANT|REVOKE)\b.*\sON (?:DATABASE\s|\w+ pg_catalog\.)/is || /^CREATE EVENT TRIGGER\b.*\b_heroku\./s;
    return leave_out('roles') if /^CREATE\s+(?:ROLE|USER)\s+(?!MAPPING\b|(?:postgres|app|app_alt|pontoon_\w+);)/i;
    # They would outlast a failed import.
    return leave_out($is_pg_dump ? '' : 'statements about the whole server')
        if /^(?:CREATE|ALTER|DROP|COMMENT ON)\s+(?:ROLE|USER(?!\s+MAPPING)|TABLESPACE|SYSTEM)\b/i;
    if ($is_pg_dump && /^(?:GRANT|REVOKE|ALTER DEFAULT PRIVILEGES)\b.*\s(?:TO|FROM) ($name)(?: WITH [A-Z ,]+)?(?: GRANTED BY $name)?;$/s) {
        my $role = $1 =~ s/^"([a-z_][a-z0-9_]*)"$/$1/r;
        return leave_out() if $role =~ /^(?:app|app_alt|postgres)$/;
        return leave_out('privileges') if !$exists{$role} || /^ALTER/ || !/\sON\s/;
    }
    # Of `pg_dump --clean`: the new database has nothing to drop.
    return leave_out() if $is_pg_dump && !$has_created && /^(?:DROP\b|ALTER\b.*\sDROP\s|SELECT pg_catalog\.lo_unlink)/s;

    $database_with_objects //= $database;
    fail("the dump has the databases $database_with_objects and $database, and a service has one; dump each with pg_dump")
        if $database ne $database_with_objects;
    $has_created = 1;
    $in_rows = /^COPY\b.*\sFROM\s+stdin\b/is;
    s/^CREATE SCHEMA ($name);/CREATE SCHEMA IF NOT EXISTS $1;/;
    # It has a schema of its own, whichever the dump names, and cannot be created again under the name of this database.
    s/^(CREATE EXTENSION) (?:IF NOT EXISTS )?("?pg_cron"?)(?: WITH SCHEMA $name)?;/$1 IF NOT EXISTS $2;/i;
    if ($is_pg_dump && /^CREATE EXTENSION IF NOT EXISTS ($name) WITH SCHEMA ($name);/ && $2 !~ /pg_catalog/ && !$extensions{$1}++) {
        # The database may have it in another schema, and some dumps do not create this one.
        return "DROP EXTENSION IF EXISTS $1 CASCADE; CREATE SCHEMA IF NOT EXISTS $2; $_";
    }
    return $_;
}

sub end_statement {
    my $adapted = adapt($statement);
    print $comments, $adapted eq '' ? "\n" x ($statement =~ tr/\n//) : $adapted;
    ($statement, $comments) = ('', '');
}

sub add { ($statement eq '' ? $comments : $statement) .= $_[0] }

# Splits a line into statements, as psql does.
sub read_sql {
    for ($_[0]) {
        until (/\G\z/gc) {
            if ($closing) {
                /\G($closing)/gc ? undef $closing : /\G(.*)/gcs;
                $statement .= $1;
            } elsif ($depth) {
                /\G(\/\*|\*\/|.)/gcs;
                $depth += ($1 eq '/*') - ($1 eq '*/');
                add($1);
            } elsif (/\G(\s+|--.*)/gc) { add($1) }
            elsif (/\G(\/\*)/gc) { $depth = 1; add($1) }
            elsif (/\G;/gc) { $statement .= ';'; end_statement() }
            elsif (/\G([eE]?)'/gc) {
                $statement .= "$1'";
                $closing = $1 || $backslashes ? qr/(?:[^'\\]++|\\.|'')*+'/s : qr/[^']*'/;
            } elsif (/\G"/gc) { $statement .= '"'; $closing = qr/[^"]*"/ }
            elsif (/\G(\$(?:[A-Za-z_\x80-\xff][\w\x80-\xff]*)?\$)/gc) { $statement .= $1; $closing = qr/.*?\Q$1\E/s }
            else { /\G([\w\x80-\xff][\w\$\x80-\xff]*|.)/gcs; $statement .= $1 }
        }
    }
}

open my $notes, '>', $ENV{LEFT_OUT} or fail("cannot write $ENV{LEFT_OUT}: $!");
binmode STDIN;
binmode STDOUT;
while (my $line = <STDIN>) {
    if ($in_rows) {
        $in_rows = $line !~ /^\\\.\r?$/;
        last if $in_rows && substr($line, -1) ne "\n";
        print $line;
        next;
    }
    fail("line $. of the dump has binary data; a dump must be SQL, gzipped, or of pg_dump -Fc") if index($line, "\0") >= 0;
    if ($statement eq '' && !$depth) {
        # With these parts, the dump of a compose service replaces a whole server.
        if ($line =~ /^-- pontoon:begin-psql/ .. $line =~ /^-- pontoon:end-psql/) {
            leave_out('roles') if $line =~ /\bCREATE ROLE (?!(?:postgres|app);)/;
            $line = "\n";
        }
        if ($line =~ /^-- Dumped from database version (\d+)/ && $1 > $ENV{VERSION}) {
            print STDERR "warning: this dump is of PostgreSQL $1, and the service has $ENV{VERSION}. If it does not ",
                "load, first run: pontoon db upgrade ", $ENV{PONTOON_APP} // 'SERVICE', " --version $1\n";
        }
        print $notes $line if $line =~ /^-- pontoon:left-out /;
        if ($line =~ /^-- PostgreSQL database (?:cluster )?dump( complete)?\r?$/) {
            $is_pg_dump = 1;
            $open_dumps += $1 ? -1 : 1;
        }
        $database = $1 if $line =~ /^\\c(?:onnect)? +(.*?)\s*$/;
        $line = "\n" if $line =~ /^\\(?:c|connect|restrict|unrestrict|encoding)\s/;
        fail("line $. has a command of psql, which an import does not run; use `pontoon db connect` for scripts") if $line =~ /^\\/;
    }
    read_sql($line);
    if ($statement eq '') {
        print $comments;
        $comments = '';
    }
}
fail("the dump is truncated: it ends in line $., in the middle of a table's rows; get it again") if $in_rows;
fail("the dump is truncated: it ends in line $., in a statement without a semicolon; get it again") if $statement ne '' || $depth;
fail('the dump is truncated: it lacks its last line, "PostgreSQL database dump complete"; get it again') if $open_dumps > 0;
fail('the dump has no statements') if !$has_created && !$is_pg_dump;
print STDERR "left out, as they belong to the other server: ", join(', ', map {"$_ ($left_out{$_})"} sort keys %left_out), "\n" if %left_out;
close STDOUT or exit 1;
