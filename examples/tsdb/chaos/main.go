// Command chaos runs a whole cluster on loopback and disturbs it while clients write and read. The
// cluster has three members of metasrv, five datanodes and two frontends, each in its own process.
// Faults overlap, but they always leave a complete copy of each region.
//
// The run checks these promises:
//   - No acknowledged row is lost, missed by a reader, or stored twice.
//   - Only one node at a time acknowledges writes to a region.
//   - Soon after the faults, every region accepts writes again.
//   - No process crashes.
//
// DESIGN.md of the example describes the faults and the checks. The faults depend on a seed. The
// same seed injects the same faults at about the same times. A failed run writes a list of its
// faults, which -replay repeats.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// config holds the settings of a run.
type config struct {
	bin local.Binaries
	// oldRelease holds the binaries of an earlier release. If set, the run tests an upgrade from
	// them and injects no random faults.
	oldRelease local.Binaries
	// oldDatanodes and oldFrontends are the paths of a released tsdb for these nodes, or "".
	oldDatanodes, oldFrontends string
	seed                       uint64
	duration                   time.Duration
	// maxFaults is the number of faults after which the run ends. 0 means no limit.
	maxFaults int
	// faultFilter is a comma-separated list of name prefixes that selects the faults to inject.
	faultFilter string
	// disabledCheck is the safety check ("in-sync" or "epoch") that datanodes skip, to prove that
	// the run detects the resulting violations. make broken-datanodes builds such datanodes.
	disabledCheck string
	// slack extends every recovery deadline.
	slack time.Duration
	// overloaded is true if the machine is so busy that processes may stall for seconds.
	overloaded bool
	// balance enables load-based region moves during the run.
	balance bool
	// keepData preserves the data and log directory after the run.
	keepData bool
	// replay, if not nil, replaces the random faults. It was read from replayFile.
	replay     *schedule
	replayFile string
	// replayPrefix is the command line without faultFlags.
	replayPrefix []string
}

// origin names the seed or the file that the faults come from.
func (c config) origin() string {
	if c.replay != nil {
		return c.replayFile
	}
	return fmt.Sprintf("seed %d", c.seed)
}

// repeatCommand returns the command that makes the same faults.
func (c config) repeatCommand() string {
	switch {
	case c.replay != nil:
		return c.replayCommand(c.replayFile)
	case c.isUpgrade():
		return fmt.Sprintf("SEED=%d make upgrade", c.seed)
	}
	return fmt.Sprintf("SEED=%d make chaos", c.seed)
}

// replayCommand returns the command that makes the faults of a file, with the same programs.
func (c config) replayCommand(file string) string {
	return strings.Join(c.replayPrefix, " ") + " -replay " + file
}

// faultFlags choose the faults, so they can't be combined with -replay.
var faultFlags = []string{"seed", "duration", "faults", "only", "balance", "upgrade", "times", "load"}

// loadReplay sets replayPrefix, and reads replayFile if it is set.
func (c *config) loadReplay(flags *flag.FlagSet) (err error) {
	c.replayPrefix = []string{os.Args[0]}
	flags.Visit(func(f *flag.Flag) {
		switch {
		case f.Name == "replay":
		case !slices.Contains(faultFlags, f.Name):
			c.replayPrefix = append(c.replayPrefix, fmt.Sprintf("-%s=%q", f.Name, f.Value))
		case c.replayFile != "":
			err = fmt.Errorf("-replay can't be combined with -%s", f.Name)
		}
	})
	if err != nil || c.replayFile == "" {
		return err
	}
	text, err := os.ReadFile(c.replayFile)
	if err != nil {
		return fmt.Errorf("-replay: %w", err)
	}
	if c.replay, err = parseSchedule(string(text)); err != nil {
		return fmt.Errorf("-replay: %s: %w", c.replayFile, err)
	}
	c.balance = c.replay.balance
	return nil
}

func (c config) isUpgrade() bool { return c.oldRelease != local.Binaries{} }

// hasDuration reports whether the run has a time limit. With -faults, the limit is optional.
func (c config) hasDuration() bool { return c.replay == nil && (c.duration > 0 || c.maxFaults == 0) }

// describeRunLength describes how long the run lasts.
func (c config) describeRunLength() string {
	switch {
	case c.isUpgrade():
		return "an upgrade"
	case c.replay != nil:
		return "a replay"
	case c.maxFaults == 0:
		return c.duration.String()
	case c.hasDuration():
		return fmt.Sprintf("%d faults or %s", c.maxFaults, c.duration)
	}
	return fmt.Sprintf("%d faults", c.maxFaults)
}

// isExpectedFailure reports whether err is the expected failure of a run with -broken.
func (c config) isExpectedFailure(err error) bool {
	return c.disabledCheck != "" && errors.Is(err, errWrongData)
}

// validate returns an error for the first invalid flag.
func (c config) validate() error {
	if err := c.oldRelease.Check(); c.isUpgrade() && err != nil {
		return fmt.Errorf("-upgrade: %w", errors.Unwrap(err))
	}
	if c.maxFaults < 0 {
		return fmt.Errorf("-faults: %d is negative", c.maxFaults)
	}
	all := slices.Concat(datanodeFaults, datanodeAddressFaults, memberFaults, memberAddressFaults,
		frontendFaults, operatorFaults, combinedFaults, diskFaults, recoveryFaults, backupFaults, restoreFaults, rangeFaults, hashFaults, catalogFaults)
	for name := range strings.SplitSeq(c.faultFilter, ",") {
		if name != "" && !slices.ContainsFunc(all, func(f fault) bool { return matchesPrefix(f, name) }) {
			return fmt.Errorf("-only: no fault has a name that begins with %q", name)
		}
	}
	return nil
}

func run(args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("chaos", flag.ContinueOnError)
	flags.SetOutput(stderr)
	var c config
	flags.StringVar(&c.bin.Metasrv, "metasrv", "", "path of the metasrv binary")
	flags.StringVar(&c.bin.Metactl, "metactl", "", "path of the metactl binary")
	flags.StringVar(&c.bin.TSDB, "tsdb", "", "path of the tsdb binary")
	flags.Uint64Var(&c.seed, "seed", 0, "what the faults are made from; 0 takes one from the clock")
	flags.DurationVar(&c.duration, "duration", time.Minute, "how long the cluster is disturbed")
	flags.IntVar(&c.maxFaults, "faults", 0, "end after this many faults; then the time is limited only if -duration is given too")
	flags.StringVar(&c.faultFilter, "only", "", "make only the faults whose names begin like this, or like one of several: 'empty disk,drain'")
	flags.StringVar(&c.disabledCheck, "broken", "", "fence that datanodes leave out: in-sync, epoch (needs a tsdb that make broken-datanodes has built)")
	flags.BoolVar(&c.balance, "balance", false, "have metasrv move regions because of their load meanwhile, between datanodes of unequal speed")
	slack := flags.Duration("slack", 0, "like -extra-time, but also with longer leases and elections, for a machine that is overloaded")
	extra := flags.Duration("extra-time", 0, "how much longer the cluster may take to recover")
	times := flags.Bool("times", false, "instead, measure how long a failover takes, and what a drain costs clients")
	load := flags.Bool("load", false, "instead, measure how many rows and queries a second there are for more and more clients")
	flags.Func("upgrade", "instead of rounds, upgrade from the released programs in this `folder`", func(dir string) error {
		c.oldRelease = releaseBinaries(dir)
		return nil
	})
	flags.StringVar(&c.oldDatanodes, "old-datanodes", "", "path of a released tsdb binary that the datanodes run")
	flags.StringVar(&c.oldFrontends, "old-frontends", "", "path of a released tsdb binary that the frontends run")
	flags.StringVar(&c.replayFile, "replay", "", "instead of random faults, make the faults that this `file` lists")
	flags.BoolVar(&c.keepData, "keep", false, "keep the folder with data and logs")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	c.slack, c.overloaded = *slack+*extra, *slack > 0
	timed := false
	flags.Visit(func(f *flag.Flag) { timed = timed || f.Name == "duration" })
	if c.maxFaults > 0 && !timed {
		c.duration = 0
	}
	if err := errors.Join(c.loadReplay(flags), c.validate()); err != nil {
		fmt.Fprintln(stderr, "chaos:", err)
		return 2
	}
	if err := c.bin.Check(); err != nil {
		fmt.Fprintln(stderr, "chaos:", err, "(run it by make chaos)")
		return 2
	}
	c.seed = cmp.Or(c.seed, uint64(time.Now().UnixNano()%1e9))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	out := local.NewStepPrinter(stdout)
	do := (&chaosRun{config: c, out: out}).run
	if *times {
		do = func(ctx context.Context) error { return measureFailoverAndDrain(ctx, c.bin, out) }
	}
	if *load {
		do = func(ctx context.Context) error { return measureThroughput(ctx, c.bin, out) }
	}
	err := do(ctx)
	switch {
	case ctx.Err() != nil:
		out.Print("interrupted")
		return local.ExitInterrupted
	case c.isExpectedFailure(err):
		out.Print("caught: datanodes without the fence %q", c.disabledCheck)
		return 0
	case errors.Is(err, errViolation):
		out.Print("FAILED with %s", c.origin())
		return 1
	case err != nil:
		out.PrintFailure(err)
		return 1
	case c.disabledCheck != "":
		out.Print("FAILED: datanodes without the fence %q were not caught", c.disabledCheck)
		return 1
	}
	return 0
}
