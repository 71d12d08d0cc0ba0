package main

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// All tables have the same hosts and time span, and so the same groups.
const (
	hosts         = 100
	timeSpan      = 100_000 * time.Second
	rowsPerInsert = 5_000
)

type table struct {
	name string
	rows int
}

var (
	large = table{"cpu", 1_000_000}
	small = table{"cpu_small", 100_000}
)

// create creates the table, and inserts the same rows in each run, in the order of their times.
func (t table) create(ctx context.Context, conn *sql.Conn) error {
	if _, err := conn.ExecContext(ctx, "CREATE TABLE "+t.name+" (host VARCHAR(64) NOT NULL, ts DATETIME NOT NULL, busy DOUBLE, "+
		"PRIMARY KEY (host, ts)) PARTITION BY KEY (host) PARTITIONS 8"); err != nil {
		return err
	}
	start, interval := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), timeSpan/time.Duration(t.rows/hosts)
	random := rand.New(rand.NewPCG(1, 0))
	for first := 0; first < t.rows; first += rowsPerInsert {
		var rows []string
		for i := first; i < min(first+rowsPerInsert, t.rows); i++ {
			at := start.Add(time.Duration(i/hosts) * interval)
			rows = append(rows, fmt.Sprintf("('host-%02d', '%s', %.4f)", i%hosts, at.Format(time.DateTime), 100*random.Float64()))
		}
		if _, err := conn.ExecContext(ctx, "INSERT INTO "+t.name+" VALUES "+strings.Join(rows, ", ")); err != nil {
			return err
		}
	}
	return nil
}

// createHosts creates a table with a row for each host of t, like the table "tags" of TSBS.
func (t table) createHosts(ctx context.Context, conn *sql.Conn) error {
	_, err := conn.ExecContext(ctx, "CREATE TABLE hosts (host VARCHAR(64) PRIMARY KEY)")
	if err == nil {
		_, err = conn.ExecContext(ctx, "INSERT INTO hosts SELECT DISTINCT host FROM "+t.name)
	}
	return err
}

// query is a statement that returns points in a defined order.
type query struct {
	name, statement string
	table           table
	// forMariaDB is set if MariaDB needs another statement for the same answer.
	forMariaDB string
	// needsPushdown is true if the query would read the table for each host without it.
	needsPushdown bool
}

// buckets returns the query of a Grafana panel.
func buckets(t table) query {
	statement := "SELECT host, UNIX_TIMESTAMP(ts) DIV 3600 * 3600 AS t, AVG(busy) FROM " + t.name + " GROUP BY 1, 2 ORDER BY 2, 1"
	return query{name: "hourly average", statement: statement, table: t}
}

func highest(t table) query {
	return query{name: "ten highest values", statement: "SELECT host, ts, busy FROM " + t.name + " ORDER BY busy DESC, host, ts LIMIT 10", table: t}
}

func latest(t table) query {
	statement := fmt.Sprintf("SELECT host, ts, busy FROM %[1]s "+
		"JOIN (SELECT host AS h, MAX(ts) AS t FROM %[1]s GROUP BY host) l ON host = h AND ts = t ORDER BY host", t.name)
	return query{name: "latest row of each host", statement: statement, table: t}
}

// lateral returns the query "lastpoint" of TSBS. MariaDB lacks LATERAL.
func lateral(t table) query { return lateralOver("hosts", "latest row, with LATERAL", t) }

func lateralOverDistinct(t table) query {
	return lateralOver("(SELECT DISTINCT host FROM "+t.name+")", "the same, over DISTINCT hosts", t)
}

func lateralOver(hosts, name string, t table) query {
	statement := fmt.Sprintf("SELECT host, ts, busy FROM %s h, "+
		"LATERAL (SELECT ts, busy FROM %s WHERE host = h.host ORDER BY ts DESC LIMIT 1) l ORDER BY host", hosts, t.name)
	return query{name: name, statement: statement, table: t, forMariaDB: latest(t).statement, needsPushdown: true}
}
