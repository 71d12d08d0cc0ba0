// Command demo runs a whole cluster on loopback. It starts three members of metasrv, three
// datanodes and a frontend, each in its own process.
//
// The demo writes the machine's metrics to the cluster. Meanwhile it kills the metasrv leader and a
// datanode. In the end, it checks that every acknowledged row is there.
//
// With -stay, it leaves the cluster running, with a platform that starts and drains datanodes by
// their load. With -fleet, it checks that the number of datanodes follows the load.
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
	flags := flag.NewFlagSet("demo", flag.ContinueOnError)
	flags.SetOutput(stderr)
	var bin local.Binaries
	flags.StringVar(&bin.Metasrv, "metasrv", "", "path of the metasrv binary")
	flags.StringVar(&bin.Metactl, "metactl", "", "path of the metactl binary, for -stay, -fleet and -tls")
	flags.StringVar(&bin.TSDB, "tsdb", "", "path of the tsdb binary")
	platform := flags.String("platform", "", "path of the platform binary, for -stay and -fleet")
	stay := flags.Bool("stay", false, "keep the cluster running until Ctrl-C")
	loaded := flags.Bool("load", false, "with -stay: put load on the cluster for some minutes, and take it away again")
	fleet := flags.Bool("fleet", false, "check that the cluster grows with its load from three datanodes to five, and shrinks again")
	encrypt := flags.Bool("tls", false, "encrypt all connections, with certificates of a new CA")
	keep := flags.Bool("keep", false, "keep the folder with data and logs")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	err := bin.Check("metactl")
	if *stay || *fleet || *encrypt {
		err = bin.Check()
	}
	if _, missing := os.Stat(*platform); err == nil && missing != nil && (*stay || *fleet) {
		err = fmt.Errorf("-platform: %w", missing)
	}
	if err != nil {
		fmt.Fprintln(stderr, "demo:", err, "(run it by make demo)")
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	d := &demo{out: local.NewStepPrinter(stdout), bin: bin, keepData: *keep, encrypt: *encrypt}
	scenario := d.checkFailover
	if *stay || *fleet {
		d.platform = &local.Platform{Bin: *platform, Speed: datanodeSpeed}
	}
	switch {
	case *stay:
		scenario, d.keepRunning, d.withLoad = d.runUntilInterrupted, true, *loaded
	case *fleet:
		scenario = d.checkAutoscaling
	}
	err = d.run(ctx, scenario)
	return d.out.Finish(err, errors.Is(err, errInterrupted))
}
