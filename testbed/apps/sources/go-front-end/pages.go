package main

import (
	"embed"
	"io/fs"
	"net/http"
)

//go:embed dist
var built embed.FS

func pages() *http.ServeMux {
	files, err := fs.Sub(built, "dist")
	check(err)
	routes := http.NewServeMux()
	routes.Handle("GET /", http.FileServerFS(files))
	return routes
}
