package main

import (
	"database/sql"
	"fmt"
	"net/http"

	_ "github.com/mattn/go-sqlite3"
)

const page = `<!doctype html><link rel="stylesheet" href="/style.css"><h1>edition-1</h1>
<form method="post" action="/notes"><input name="text"></form>SQLite %s`

func pages() *http.ServeMux {
	// Without CGO the driver compiles, but its queries fail.
	sqlite, err := sql.Open("sqlite3", ":memory:")
	check(err)
	routes := http.NewServeMux()
	routes.Handle("GET /", http.FileServer(http.Dir("public")))
	routes.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		var version string
		check(sqlite.QueryRow("select sqlite_version()").Scan(&version))
		fmt.Fprintf(w, page, version)
	})
	return routes
}
