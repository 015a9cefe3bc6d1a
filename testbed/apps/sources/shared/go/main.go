package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func main() {
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	pool, err := pgxpool.New(running, os.Getenv("DATABASE_URL"))
	check(err)
	_, err = pool.Exec(running, "create table if not exists notes (text text)")
	check(err)

	routes := pages()
	routes.HandleFunc("GET /notes", func(w http.ResponseWriter, r *http.Request) {
		var notes []string
		check(pool.QueryRow(r.Context(), "select array_agg(text) from notes").Scan(&notes))
		fmt.Fprint(w, notes)
	})
	routes.HandleFunc("POST /notes", func(w http.ResponseWriter, r *http.Request) {
		_, err := pool.Exec(r.Context(), "insert into notes values ($1)", r.FormValue("text"))
		check(err)
		http.Redirect(w, r, "/notes", http.StatusSeeOther)
	})
	routes.HandleFunc("GET /slow", func(w http.ResponseWriter, r *http.Request) {
		log.Print("slow request began")
		time.Sleep(3 * time.Second)
		fmt.Fprint(w, "done")
	})

	server := http.Server{Addr: ":" + os.Getenv("PORT"), Handler: http.NewCrossOriginProtection().Handler(routes)}
	go func() { log.Print(server.ListenAndServe()) }()
	<-running.Done()
	stop()
	check(server.Shutdown(context.Background()))
	pool.Close()
	log.Print("cleanup finished")
}
