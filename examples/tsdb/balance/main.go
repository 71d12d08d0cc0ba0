// Command balance shows how metasrv balances load. It runs a whole cluster on loopback, with eight
// datanodes of unequal speed. A few hosts write most rows, and the hot spot moves to another table
// halfway through.
//
// It prints each scheduler decision with its reason. At the end, it prints datanode utilisation and
// write latency, before and after balancing. It also records the unbalanced cluster as a scenario,
// and checks that metactl simulate reaches the same balance as metasrv did.
//
// In a second scene, one region is too busy for its datanode. metasrv splits it, and moves the
// halves apart.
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
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// minDuration is the shortest useful run, because metasrv must collect load history before it moves
// regions.
const minDuration = 3 * time.Minute

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("balance", flag.ContinueOnError)
	flags.SetOutput(stderr)
	d := options{out: local.NewStepPrinter(stdout)}
	flags.StringVar(&d.bin.Metasrv, "metasrv", "", "path of the metasrv binary")
	flags.StringVar(&d.bin.Metactl, "metactl", "", "path of the metactl binary")
	flags.StringVar(&d.bin.TSDB, "tsdb", "", "path of the tsdb binary")
	flags.DurationVar(&d.duration, "duration", 5*time.Minute, "how long clients write, besides half a minute in which the spread is measured")
	flags.Float64Var(&d.writesPerSecond, "writes", 80, "writes per second")
	flags.BoolVar(&d.keepData, "keep", false, "keep the folder with data and logs")
	only := flags.String("scene", "", "run only this scene: moves or split")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	if err := d.bin.Check(); err != nil {
		fmt.Fprintln(stderr, "balance:", err, "(run it by make balance)")
		return 2
	}
	if d.duration < minDuration || d.writesPerSecond <= 0 {
		fmt.Fprintf(stderr, "balance: -duration must be at least %s, and -writes above 0\n", minDuration)
		return 2
	}
	scenes := map[string][]scene{"": {movesScene, splitScene}, "moves": {movesScene}, "split": {splitScene}}[*only]
	if scenes == nil {
		fmt.Fprintf(stderr, "balance: -scene is %q; it can be moves or split\n", *only)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	for _, s := range scenes {
		if ctx.Err() == nil {
			err = errors.Join(err, (&demo{options: d, scene: s}).run(ctx))
		}
	}
	return d.out.Finish(err, ctx.Err() != nil)
}
