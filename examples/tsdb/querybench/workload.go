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

// query is a statement that returns points in a defined order.
type query struct {
	name, statement string
	table           table
}

// buckets returns the query of a Grafana panel.
func buckets(t table) query {
	return query{"hourly average", "SELECT host, UNIX_TIMESTAMP(ts) DIV 3600 * 3600 AS t, AVG(busy) FROM " + t.name + " GROUP BY 1, 2 ORDER BY 2, 1", t}
}

func highest(t table) query {
	return query{"ten highest values", "SELECT host, ts, busy FROM " + t.name + " ORDER BY busy DESC, host, ts LIMIT 10", t}
}

func latest(t table) query {
	return query{"latest row of each host", fmt.Sprintf("SELECT host, ts, busy FROM %[1]s "+
		"JOIN (SELECT host AS h, MAX(ts) AS t FROM %[1]s GROUP BY host) l ON host = h AND ts = t ORDER BY host", t.name), t}
}
