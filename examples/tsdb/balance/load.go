package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	// tables is the number of tables. Each has regionsPerTable regions.
	tables  = 4
	regions = 16
	// hosts is the number of hosts that write to each table. A host always writes to the same
	// region.
	hosts = 128
	// writeRows is the number of rows per write, about 1 KB in total.
	writeRows    = 20
	writeTimeout = 30 * time.Second
)

// load generates skewed writes at a constant mean rate. A few hosts write most rows, and half of
// the rows go to one table.
type load struct {
	writer    local.Writer
	perSecond float64
	written   writeLog

	mu sync.Mutex
	// hottest is the table that gets the most writes.
	hottest int
}

func newLoad(addr string, perSecond float64) *load {
	writer := local.NewWriter(addr, 256)
	writer.Client.Timeout = writeTimeout
	return &load{writer: writer, perSecond: perSecond}
}

// setHottest directs the largest share of the writes to table.
func (l *load) setHottest(table int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hottest = table
}

// run sends writes until ctx is done. The load is open-loop, as from real sensors: a slow write
// doesn't delay later ones.
func (l *load) run(ctx context.Context) {
	var writing sync.WaitGroup
	defer writing.Wait()
	random := rand.New(rand.NewPCG(1, 2))
	writers, next := newWriters(), time.Now()
	for {
		next = next.Add(time.Duration(random.ExpFloat64() / l.perSecond * float64(time.Second)))
		if !loadgen.Sleep(ctx, time.Until(next)) {
			return
		}
		rank, host := writers.next()
		l.mu.Lock()
		table := (l.hottest + rank) % tables
		l.mu.Unlock()
		due, rows := next, lines(table, host, time.Now())
		writing.Go(func() {
			err := l.writer.Write(context.WithoutCancel(ctx), rows)
			l.written.add(due, time.Since(due), err)
		})
	}
}

// lines returns one write's rows for the given table and host, in InfluxDB line protocol.
func lines(table, host int, at time.Time) string {
	var rows strings.Builder
	for i := range writeRows {
		fmt.Fprintf(&rows, "t%d,host=h%d busy=%d %d\n", table, host, i, at.Add(time.Duration(i)*time.Microsecond).UnixNano())
	}
	return rows.String()
}
