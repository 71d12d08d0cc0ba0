// Command ingestbench measures what a sample of Prometheus costs in a cluster of processes with two
// replicas. It fails if a sample is missing, or if a cost misses its target. It needs Linux.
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

func run(args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("ingestbench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	var bin local.Binaries
	var w workload
	flags.StringVar(&bin.Metasrv, "metasrv", "", "path of the metasrv binary")
	flags.StringVar(&bin.TSDB, "tsdb", "", "path of the tsdb binary")
	flags.IntVar(&w.hosts, "hosts", 10, "number of hosts")
	flags.IntVar(&w.scrapes, "scrapes", 40, "number of measured scrapes of each host")
	flags.IntVar(&w.senders, "senders", 4, "number of concurrent senders")
	flags.IntVar(&w.requestSamples, "samples", 2000, "number of samples in a request")
	flags.IntVar(&w.regions, "regions", 1, "number of regions of the table")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	err := bin.Check("metactl")
	if min(w.hosts, w.scrapes, w.senders, w.requestSamples, w.regions) < 1 {
		err = errors.New("all numbers must be positive")
	}
	if err != nil {
		fmt.Fprintln(stderr, "ingestbench:", err, "(run it by make tsdb-ingest)")
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := benchmark(ctx, bin, w, stdout); err != nil {
		fmt.Fprintln(stderr, "ingestbench:", err)
		return 1
	}
	return 0
}

func benchmark(ctx context.Context, bin local.Binaries, w workload, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "metasrv-ingest-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err := local.New(dir, bin, local.ClusterSize{Members: 1, Datanodes: 2, Frontends: 1})
	if err != nil {
		return err
	}
	defer c.Kill()
	if err := c.StartAll(ctx, "--auto-partitions", fmt.Sprint(w.regions)); err != nil {
		return err
	}
	return measure(ctx, c, w, out)
}
