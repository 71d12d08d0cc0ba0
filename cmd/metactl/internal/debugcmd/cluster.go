package debugcmd

import (
	"bytes"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/internal/plural"
)

const (
	// bundleConcurrency limits the metactl commands that run concurrently for a debug bundle. It is
	// low, because the cluster may already be overloaded.
	bundleConcurrency = 4
	// maxBundleFileBytes limits the size of each command's output in a debug bundle.
	maxBundleFileBytes = 32 << 20
)

// bundleCommands lists the metactl commands whose output a debug bundle includes, with their file
// names. None of the commands prints stored values or table options.
var bundleCommands = []struct{ file, command string }{
	{"status.txt", "status"},
	{"status.json", "status -o json"},
	{"events.txt", "events --limit 0"},
	{"events.json", "events --limit 0 -o json"},
	{"members.json", "member list -o json"},
	{"nodes.json", "node list -o json"},
	{"regions-with-problems.json", "region list --problem -o json"},
	{"procedures.json", "procedure list --all -o json"},
	{"decisions.json", "decision list -o json"},
	{"scheduler.json", "scheduler status -o json"},
	{"config.json", "config get -o json"},
	{"maintenance.json", "maintenance status -o json"},
	{"quarantine.json", "quarantine show -o json"},
	{"data-versions.json", "data-version show -o json"},
	{"groups.json", "group list -o json"},
	{"locks.json", "lock list -o json"},
	{"sessions.json", "session list -o json"},
	{"hashes.json", "hash -o json"},
	{"audit.json", "audit --limit 1000 -o json"},
}

// collectClusterFiles adds the output of the bundleCommands commands to b, and returns a summary
// line. Without a ready leader, the commands run with --stale.
func collectClusterFiles(ctx context.Context, env *ctl.Env, run Runner, b *bundle, leader *probe.Result) output.SafeText {
	var running errgroup.Group
	running.SetLimit(bundleConcurrency)
	stale := leader == nil || !leader.Status.GetLeaderReady()
	for _, f := range bundleCommands {
		running.Go(func() error {
			command := f.command
			if stale {
				command += " --stale"
			}
			content, failed := captureOutput(ctx, env, run, command)
			if f.file == "nodes.json" {
				content = redactAttributes(content)
			}
			b.add("cluster/"+f.file, "metactl "+command, content, failed)
			return nil
		})
	}
	_ = running.Wait() // the functions return no errors
	return output.Textf("cluster: %s", plural.Count(len(bundleCommands), "file"))
}

// captureOutput runs a metactl command in-process, and returns its output. On failure, failed
// contains the error message.
func captureOutput(ctx context.Context, env *ctl.Env, run Runner, command string) (content []byte, failed string) {
	out, errOut := &limitedBuffer{}, &limitedBuffer{}
	other := ctl.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: out, Err: errOut})
	vars := env.ConnectionVars()
	code := run(ctx, other, append(strings.Fields(command), "--timeout", env.Timeout.String()), func(name string) string { return vars[name] })
	switch {
	case !slices.Contains([]int{0, failure.ExitDegraded, failure.ExitUnavailable}, code):
		failed = strings.TrimSpace(errOut.String())
	case !strings.Contains(command, "-o json"):
		// In text mode, "status" prints the problems of an unhealthy cluster to stderr, so include
		// stderr.
		_, _ = out.Write(errOut.Bytes()) // overflow is reported below
	}
	if out.full {
		failed = "the file has only the first " + output.Size(maxBundleFileBytes) + " of the output"
	}
	return out.Bytes(), failed
}

// limitedBuffer is a buffer that rejects writes beyond maxBundleFileBytes.
type limitedBuffer struct {
	bytes.Buffer
	full bool
}

func (l *limitedBuffer) Write(p []byte) (int, error) {
	if l.Len()+len(p) > maxBundleFileBytes {
		l.full = true
		return 0, errors.New("the output is too long")
	}
	return l.Buffer.Write(p)
}

// attributeLine matches one "key": value line of indented JSON.
var attributeLine = regexp.MustCompile(`^(\s*"(?:[^"\\]|\\.)*": ).*?(,?\n?)$`)

// redactAttributes redacts the attribute values in the JSON output of "node list", because nodes
// may put secrets there. It expects one attribute per line.
func redactAttributes(list []byte) []byte {
	var shown []byte
	inside := false
	for line := range bytes.Lines(list) {
		text := bytes.TrimSpace(line)
		switch {
		case inside && bytes.HasPrefix(text, []byte("}")):
			inside = false
		case inside:
			line = attributeLine.ReplaceAll(line, []byte(`$1"HIDDEN"$2`))
		case bytes.Equal(text, []byte(`"attrs": {`)):
			inside = true
		}
		shown = append(shown, line...)
	}
	return shown
}
