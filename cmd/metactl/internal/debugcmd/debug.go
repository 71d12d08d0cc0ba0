// Package debugcmd implements "metactl debug", which collects diagnostic files in one archive.
package debugcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
)

const (
	// defaultProfileDuration is the default profiling duration of "metactl debug bundle".
	defaultProfileDuration = 5 * time.Second
	maxProfileDuration     = 5 * time.Minute
	// stdoutPath is the value of --output for the standard output.
	stdoutPath = "-"
)

// Runner executes a command line of metactl, and returns the exit code.
type Runner func(ctx context.Context, env *ctl.Env, args []string, getenv func(string) string) int

// New returns "metactl debug". It calls run to collect the output of other commands.
func New(env *ctl.Env, run Runner) *cobra.Command {
	var to string
	var profileDuration time.Duration
	bundle := &cobra.Command{
		Use: "bundle", Args: usage.NoArgs(),
		Short: "Save all that helps to find a fault in one archive",
		Long: `Collects from all members at the same time, and saves one .tar.gz:

  cluster/    what metactl shows as JSON: status, members, nodes, regions with a problem, procedures, decisions, audited calls, …
  MEMBER/     of each member: the last log lines, settings, metrics, profiles, memory and disk
  manifest.json   where each file comes from, and why some are missing

If a member doesn't respond, or you lack a right, a file NAME.error.txt says so, and the command goes on. It also works without a
metasrv leader. Ctrl-C ends the wait, and keeps what has arrived.

The archive has no tokens, keys, passwords and stored values. It does have names, addresses and log lines, so look at it before
you give it to others. Log lines and profiles need the role operator.`,
		Example: `  metactl debug bundle
  metactl debug bundle --duration 30s --output /tmp/slow.tar.gz
  kubectl exec metasrv-0 -- metactl debug bundle --output - > bundle.tar.gz`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if profileDuration < 0 || profileDuration > maxProfileDuration {
				return usage.Errorf("--duration is %v; it can be from 0 to %v", profileDuration, maxProfileDuration)
			}
			return saveBundle(cmd.Context(), env, run, to, profileDuration)
		},
	}
	flags := bundle.Flags()
	flags.SortFlags = false
	flags.StringVarP(&to, "output", "o", "", "`FILE` archive to write, or an existing folder for it; -: standard output (default a new name in this folder)")
	flags.DurationVar(&profileDuration, "duration", defaultProfileDuration, "`TIME` how long to profile the CPU and locks of each member; 0: not at all")
	cli.AcceptReadableDurations(flags)
	return usage.Group("debug", "Collect what helps to find a fault", bundle)
}

// saveBundle collects a debug bundle, and writes it to a new file or to standard output.
func saveBundle(ctx context.Context, env *ctl.Env, run Runner, to string, profileDuration time.Duration) (err error) {
	if err := checkBundlePath(env, to); err != nil {
		return err
	}
	if err := env.CheckReachable(ctx); err != nil {
		return err
	}
	probeCtx, cancel := context.WithTimeout(ctx, env.Timeout/2)
	defer cancel()
	results := env.Prober().Cluster(probeCtx).Results
	if probe.AllFailed(results) {
		return &probe.UnreachableError{Results: results}
	}
	name := bundleName(results, time.Now())
	if to == stdoutPath {
		b := newBundle(env.Out.Writer(), name)
		collectBundle(ctx, env, run, b, results, profileDuration)
		return errors.Join(b.close(), errIfInterrupted(ctx, "the archive"))
	}
	if info, err := os.Stat(to); to == "" || err == nil && info.IsDir() {
		to = filepath.Join(to, name+".tar.gz")
	}
	f, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return usage.Errorf("%s exists already; name another file with --output", to)
	}
	if err != nil {
		return err
	}
	b := newBundle(f, name)
	collectBundle(ctx, env, run, b, results, profileDuration)
	if err := errors.Join(b.close(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(to))
	}
	env.Out.Printf("%s\n", to)
	if missing := b.failedFileCount(); missing > 0 {
		env.Err.Printf("%s missing: see manifest.json, or the files *.error.txt\n", countWithIsOrAre(missing, "file"))
	}
	return errIfInterrupted(ctx, to)
}

// checkBundlePath validates the --output path of a debug bundle. In other commands --output selects
// a format, so a value such as "json" is rejected as a likely mistake.
func checkBundlePath(env *ctl.Env, to string) error {
	info, err := os.Stat(to)
	switch {
	case to == "", err == nil && info.IsDir():
		return nil
	case to == stdoutPath && env.Out.Terminal:
		return usage.Errorf("the archive can't be shown on a terminal; send it to a file, such as > bundle.tar.gz")
	case to == stdoutPath:
		return nil
	case err == nil:
		return usage.Errorf("%s exists already; name another file with --output", to)
	case !strings.HasSuffix(to, ".tar.gz") && !strings.HasSuffix(to, ".tgz"):
		return usage.Errorf("--output is %q; it must be a folder that exists, or a file that ends with .tar.gz or .tgz", to)
	}
	return nil
}

// bundleName returns the default name of a debug bundle, built from the cluster id and now.
func bundleName(results []probe.Result, now time.Time) string {
	name := "metasrv-debug"
	for _, a := range results {
		if id := a.Status.GetHeader().GetClusterId(); id != 0 {
			name += "-" + output.Number(id)
			break
		}
	}
	return name + now.UTC().Format("-20060102T150405Z")
}

// errIfInterrupted returns a failure.PartialBundleError if ctx is cancelled, and nil otherwise.
func errIfInterrupted(ctx context.Context, file string) error {
	if ctx.Err() == nil {
		return nil
	}
	return &failure.PartialBundleError{File: file}
}

// collectBundle adds the per-member and cluster-wide diagnostic files to b.
func collectBundle(ctx context.Context, env *ctl.Env, run Runner, b *bundle, results []probe.Result, profileDuration time.Duration) {
	var wg sync.WaitGroup
	var saying sync.Mutex
	say := func(format string, args ...any) {
		saying.Lock()
		defer saying.Unlock()
		env.Err.Printf(format+"\n", args...)
	}
	say("collecting from %s, with a profile of %v", plural.Count(len(results), "member"), profileDuration)
	for i, from := range results {
		folder := safeFileName(from.ID)
		if folder == "" || slices.ContainsFunc(results[:i], func(earlier probe.Result) bool { return safeFileName(earlier.ID) == folder }) {
			folder = safeFileName(from.Endpoint)
		}
		wg.Go(func() { say("%s", collectMemberFiles(ctx, env, b, folder, from, profileDuration)) })
	}
	wg.Go(func() { say("%s", collectClusterFiles(ctx, env, run, b, probe.LeaderOf(results))) })
	wg.Wait()
}

// safeFileName converts text from the cluster to a safe name for a file or a folder.
func safeFileName(text string) string {
	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("._-", r) {
			return r
		}
		return '_'
	}, text)
	if strings.HasPrefix(name, ".") {
		return "_" + name
	}
	return name
}

// countWithIsOrAre returns a count with its noun, followed by "is" or "are".
func countWithIsOrAre(n int, noun string) string {
	if n == 1 {
		return fmt.Sprintf("1 %s is", noun)
	}
	return fmt.Sprintf("%d %ss are", n, noun)
}
