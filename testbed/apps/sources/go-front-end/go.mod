module example.org/notes

go 1.26

require github.com/jackc/pgx/v5 v5.14.1
