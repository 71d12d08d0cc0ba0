// Command keyclient serves a table of the example database with package keyhttp, for make zones.
// The table is t, with the key k and the value v.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"time"

	_ "github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv/internal/devtools/keyhttp"
)

func main() {
	frontend := flag.String("frontend", "", "MySQL address of a frontend")
	listen := flag.String("listen", "", "address to serve HTTP on")
	flag.Parse()
	fmt.Fprintln(os.Stderr, run(*frontend, *listen))
	os.Exit(1)
}

func run(frontend, listen string) error {
	db, err := sql.Open("mysql", "root@tcp("+frontend+")/public?interpolateParams=true")
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxIdleConns(16)
	mux := http.NewServeMux()
	keyhttp.Handle(mux, "rows", table{db})
	server := http.Server{Addr: listen, Handler: mux, ReadHeaderTimeout: time.Minute}
	return server.ListenAndServe()
}

type table struct{ db *sql.DB }

// Write replaces the row of the key.
func (t table) Write(ctx context.Context, key, value string) error {
	_, err := t.db.ExecContext(ctx, "INSERT INTO t (k, v) VALUES (?, ?)", key, value)
	return err
}

func (t table) Read(ctx context.Context, key string) (value string, err error) {
	err = t.db.QueryRowContext(ctx, "SELECT v FROM t WHERE k = ?", key).Scan(&value)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return value, err
}
