package bench

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
)

// Cluster holds the connection settings for the cluster under test, and callbacks for output.
type Cluster struct {
	// Client configures the clients.
	Client client.Config
	// HTTPS is the TLS configuration for scraping /metrics, or nil for plain HTTP.
	HTTPS *tls.Config
	// Members returns the currently reachable members.
	Members func(context.Context) []Member
	// Print shows a line of text.
	Print func(line string)
	// Progress returns a progress callback for the named benchmark phase.
	Progress func(name string) func(loadgen.Progress)
}

// Member describes a reachable cluster member.
type Member struct {
	ID, Endpoint string
	// Leader means that the member is the metasrv leader. Ready means that it serves requests.
	Leader, Ready bool
}

// Measurement is a kind of benchmark, such as WriteBenchmark or HeartbeatBenchmark.
type Measurement interface {
	// buildWorkload validates the benchmark's options, and returns its workload. The defaults of o
	// are already set.
	buildWorkload(o *Options) (workload, error)
}

// workload defines the phases of a benchmark. Either newClientOp or run must be set; the other
// fields are optional.
type workload struct {
	// writeNotice is a notice for the user about the data that the benchmark writes.
	writeNotice string
	// setUp sets up the cluster before the load starts.
	setUp func(ctx context.Context, c *client.Client) error
	// newClientOp returns the operation that a client repeats.
	newClientOp func(l *connPool, client int) loadgen.Op
	// run, if set, replaces the standard client loop. It can return additional stats.
	run func(ctx context.Context, cluster Cluster, c *client.Client, l *connPool) (*loadgen.Result, []loadgen.Stat, error)
	// clean deletes the benchmark's data, and returns descriptions of anything left behind.
	clean func(ctx context.Context, c *client.Client) (left []string, err error)
	// itemUnit names what a batch operation processes, such as "routes", and itemsPerOp is the
	// batch size. Both are unset for single-item operations.
	itemUnit   string
	itemsPerOp float64
	settings   map[string]any
}

// Runner is a validated benchmark that is ready to run.
type Runner struct {
	name     string
	options  Options
	workload workload
}

// NewRunner validates o for the benchmark m, and returns an OptionError if it is invalid. name
// labels the report.
func NewRunner(name string, m Measurement, o Options) (*Runner, error) {
	p := &Runner{name: name, options: o}
	err := p.options.validateAndSetDefaults()
	if err == nil {
		p.workload, err = m.buildWorkload(&p.options)
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// cleanupTimeout limits the cleanup after a benchmark.
const cleanupTimeout = 5 * time.Minute

// discardLogger silences the client library, because the report already counts its errors.
var discardLogger = slog.New(slog.DiscardHandler)

// Run runs the benchmark, and then deletes its data. It returns an OptionError if the options don't
// permit load on this cluster. If only the cleanup fails, it returns both the report and the error.
func (p *Runner) Run(ctx context.Context, cluster Cluster) (*loadgen.Report, error) {
	o, w := &p.options, &p.workload
	cfg := cluster.Client
	cfg.CallTimeout = max(o.Timeout, client.DefaultCallTimeout)
	c, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := checkClusterEmptyOrConfirmed(ctx, c, o); err != nil {
		return nil, err
	}
	l, err := openConnPool(ctx, cluster, o)
	if err != nil {
		return nil, err
	}
	defer l.close()
	if w.writeNotice != "" {
		cluster.Print(w.writeNotice)
	}
	result, stats, err := p.runWorkload(ctx, cluster, c, l)
	if w.clean != nil && !o.Keep && err == nil {
		cluster.Print("The measurement has ended. Cleaning up.")
	}
	left, cleanErr := w.cleanUp(ctx, c)
	if err != nil {
		for _, what := range left {
			cluster.Print("left behind: " + what)
		}
		return nil, err
	}
	settings := o.reportSettings()
	settings["asked"] = l.memberIDs()
	maps.Copy(settings, w.settings)
	report := result.Report(p.name, settings, w.itemUnit, w.itemsPerOp)
	report.LeftBehind = append(report.LeftBehind, left...)
	report.Stats = stats
	return report, cleanErr
}

// runWorkload runs the workload's setup phase, and then the measured phase.
func (p *Runner) runWorkload(ctx context.Context, cluster Cluster, c *client.Client, l *connPool) (*loadgen.Result, []loadgen.Stat, error) {
	o, w := &p.options, &p.workload
	if w.setUp != nil {
		if err := w.setUp(ctx, c); err != nil {
			return nil, nil, err
		}
	}
	if err := l.awaitCurrentRevision(ctx, c); err != nil {
		return nil, nil, err
	}
	if w.run != nil {
		return w.run(ctx, cluster, c, l)
	}
	result, err := loadgen.Run(ctx, loadgen.Config{
		Clients: o.Clients, Duration: o.Duration, Count: o.Count, Warmup: o.Warmup, Rate: o.Rate,
		ErrorLabel: errorLabel, Progress: cluster.Progress(p.name),
	}, func(client int) loadgen.Op { return w.newClientOp(l, client) })
	return result, nil, err
}

// cleanUp deletes the benchmark's data, even if ctx is cancelled. It returns descriptions of
// anything left behind.
func (w *workload) cleanUp(ctx context.Context, c *client.Client) ([]string, error) {
	if w.clean == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	left, err := w.clean(ctx, c)
	if err != nil {
		return left, fmt.Errorf("clean up: %w", err)
	}
	return left, nil
}

// errorLabel returns the label under which the report counts err: its metasrv reason, gRPC code or
// message.
func errorLabel(err error) string {
	if reason := client.Reason(err); reason != "" {
		return reason
	}
	st, ok := status.FromError(err)
	if !ok {
		return err.Error()
	}
	return strings.ToUpper(st.Code().String())
}
