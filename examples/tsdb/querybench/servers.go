package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/examples/tsdb/internal/mariadb"
)

// database is a running database with one session.
type database struct {
	conn *sql.Conn
	// pids has all its processes. frontend is one of them, or 0 for MariaDB.
	pids     []int
	frontend int
}

type servers struct{ tsdb, mariadb database }

// withServers starts both databases in a temporary folder, calls use, and removes them.
func withServers(ctx context.Context, cfg config, use func(*servers) error) (err error) {
	dir, err := os.MkdirTemp("", "metasrv-query-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	reference, err := mariadb.Start(ctx, dir)
	if err != nil {
		return fmt.Errorf("start MariaDB (Debian's package mariadb-server): %w", err)
	}
	defer func() { err = errors.Join(err, reference.Close()) }()
	c, err := local.New(dir, cfg.bin, local.ClusterSize{Members: 1, Datanodes: 2, Frontends: 1})
	if err != nil {
		return err
	}
	defer c.Kill()
	for _, d := range c.Datanodes {
		d.ReleaseBinary = cfg.oldDatanode
	}
	if err := c.StartAll(ctx); err != nil {
		return err
	}
	db, err := c.Frontends[0].OpenDB("public")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	s := &servers{
		tsdb:    database{frontend: c.Frontends[0].Process.PID()},
		mariadb: database{pids: []int{reference.PID}},
	}
	for _, p := range c.Processes() {
		s.tsdb.pids = append(s.tsdb.pids, p.PID())
	}
	if s.tsdb.conn, err = db.Conn(ctx); err != nil {
		return err
	}
	if s.mariadb.conn, err = reference.DB.Conn(ctx); err != nil {
		return err
	}
	return errors.Join(use(s), s.tsdb.conn.Close(), s.mariadb.conn.Close())
}
