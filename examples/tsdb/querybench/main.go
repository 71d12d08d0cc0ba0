// Command querybench measures the CPU time of queries in tsdb, with and without the pushdown, and
// in MariaDB. It fails if the answers differ, or if the pushdown misses a target. It needs Linux.
// docs/performance.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

type config struct {
	bin local.Binaries
	// oldDatanode is the path of a released tsdb for the datanodes, or "".
	oldDatanode string
}

func run(args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("querybench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	var c config
	flags.StringVar(&c.bin.Metasrv, "metasrv", "", "path of the metasrv binary")
	flags.StringVar(&c.bin.TSDB, "tsdb", "", "path of the tsdb binary")
	flags.StringVar(&c.oldDatanode, "old-datanode", "", "path of a released tsdb binary for the datanodes; only the answers are checked")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	if err := c.bin.Check("metactl"); err != nil {
		fmt.Fprintln(stderr, "querybench:", err, "(run it by make tsdb-query)")
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	out := local.NewStepPrinter(stdout)
	if err := withServers(ctx, c, func(s *servers) error { return benchmark(ctx, c, s, out) }); err != nil {
		out.PrintFailure(err)
		return 1
	}
	return 0
}

func benchmark(ctx context.Context, c config, s *servers, out *local.StepPrinter) error {
	for _, t := range []table{large, small} {
		out.Print("writing %d rows to tsdb and MariaDB", t.rows)
		if err := errors.Join(t.create(ctx, s.tsdb.conn), t.create(ctx, s.mariadb.conn)); err != nil {
			return err
		}
	}
	if err := small.createHosts(ctx, s.tsdb.conn); err != nil {
		return err
	}
	out.PrintRaw(tableHeading)
	results := map[query]result{}
	for _, q := range []query{
		buckets(large), buckets(small), highest(large), latest(large), latest(small), lateral(large), lateral(small), lateralOverDistinct(large),
	} {
		r, err := s.measure(ctx, q)
		if err != nil {
			return fmt.Errorf("%s: %w", q.name, err)
		}
		results[q] = r
		out.PrintRaw(r.tableRows(q))
	}
	out.Print("all answers agree with MariaDB")
	if c.oldDatanode != "" {
		return nil
	}
	return errors.Join(
		checkTargets(results[buckets(large)], results[buckets(small)]),
		checkLatestTargets(results[latest(large)], results[latest(small)]),
		checkLatestTargets(results[lateral(large)], results[lateral(small)]),
	)
}
