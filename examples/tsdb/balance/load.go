package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	// numTables is the number of tables. Each has regionsPerTable regions.
	numTables       = 4
	regionsPerTable = 16
	// hostsPerTable is the number of hosts that write to each table. A host always writes to the
	// same region.
	hostsPerTable = 128
	// rowsPerWrite is the number of rows per write, about 1 KB in total.
	rowsPerWrite = 20
	writeTimeout = 30 * time.Second
)

// workload generates skewed writes at a constant mean rate. A few hosts write most rows, and half
// of the rows go to one table.
type workload struct {
	writer          local.Writer
	writesPerSecond float64
	written         writeLog
	// tables is the number of tables that get writes.
	tables int

	// hottestTable is the table that gets the most writes.
	hottestTable atomic.Int64
}

func newWorkload(addr string, perSecond float64) *workload {
	writer := local.NewWriter(addr, 256)
	writer.Client.Timeout = writeTimeout
	return &workload{writer: writer, writesPerSecond: perSecond, tables: numTables}
}

// run sends writes until ctx is done. The load is open-loop, as from real sensors: a slow write
// doesn't delay later ones.
func (l *workload) run(ctx context.Context) {
	var writing sync.WaitGroup
	defer writing.Wait()
	random := rand.New(rand.NewPCG(1, 2))
	writers, next, stamp := newWriteTargetPicker(), time.Now(), time.Now()
	for {
		next = next.Add(time.Duration(random.ExpFloat64() / l.writesPerSecond * float64(time.Second)))
		if !loadgen.Sleep(ctx, time.Until(next)) {
			return
		}
		rank, host := writers.next()
		table := (int(l.hottestTable.Load()) + rank) % l.tables
		stamp = stamp.Add(rowsPerWrite * time.Microsecond) // so that no row replaces another
		due, rows := next, formatRows(table, host, stamp)
		writing.Go(func() {
			err := l.writer.Write(context.WithoutCancel(ctx), rows)
			l.written.add(due, time.Since(due), err)
		})
	}
}

// formatRows returns one write's rows for the given table and host, in InfluxDB line protocol.
func formatRows(table, host int, at time.Time) string {
	var rows strings.Builder
	for i := range rowsPerWrite {
		fmt.Fprintf(&rows, "t%d,host=h%d busy=%d %d\n", table, host, i, at.Add(time.Duration(i)*time.Microsecond).UnixNano())
	}
	return rows.String()
}
