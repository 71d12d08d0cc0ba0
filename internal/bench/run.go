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

// Cluster has the access to the measured cluster, and the callbacks for output.
type Cluster struct {
	// Client configures the clients.
	Client client.Config
	// HTTPS encrypts the requests for metrics. It is nil if the members have no TLS.
	HTTPS *tls.Config
	// Members returns the members that respond now.
	Members func(context.Context) []Member
	// Print shows a line of text.
	Print func(line string)
	// Progress returns a function that shows the progress of the load with the given name.
	Progress func(name string) func(loadgen.Progress)
}

// Member is a member that responds.
type Member struct {
	ID, Endpoint string
	// Leader means that the member is the metasrv leader. Ready means that it serves requests.
	Leader, Ready bool
}

// Measurement is what a command measures: Write, Range, Watch, Route, CreateTable or Heartbeat.
type Measurement interface {
	// plan checks the options of the measurement. The defaults of o are already set.
	plan(o *Options) (workload, error)
}

// workload describes the load of a measurement. Only operation or run is required.
type workload struct {
	// writes says in one sentence what the measurement writes, and whether it is removed later.
	writes string
	// prepare is called before the load.
	prepare func(ctx context.Context, c *client.Client) error
	// operation returns the operation that a client repeats.
	operation func(l *connPool, client int) loadgen.Op
	// run replaces operation if the load doesn't consist of operations of clients. It also returns
	// other stats.
	run func(ctx context.Context, at Cluster, c *client.Client, l *connPool) (*loadgen.Result, []loadgen.Stat, error)
	// clean removes the data that was written. It returns what is left.
	clean func(ctx context.Context, c *client.Client) (left []string, err error)
	// items names the things that an operation handles, and perOperation is their number. items is
	// empty if an operation handles one thing.
	items        string
	perOperation int
	settings     map[string]any
}

// Planned is a measurement with validated options.
type Planned struct {
	name     string
	options  Options
	workload workload
}

// Plan checks the options of a measurement. It returns an OptionError if one of them is wrong. name
// is the name of the measurement in the report.
func Plan(name string, m Measurement, o Options) (*Planned, error) {
	p := &Planned{name: name, options: o}
	err := p.options.complete()
	if err == nil {
		p.workload, err = m.plan(&p.options)
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// cleanTimeout limits the removal of the data that a measurement wrote.
const cleanTimeout = 5 * time.Minute

// discard drops the log lines of the client library. The report counts the errors.
var discard = slog.New(slog.DiscardHandler)

// Run measures a cluster, and removes the written data. It returns an OptionError if the options
// don't allow load on this cluster. If only the removal fails, it returns the report and the error.
func (p *Planned) Run(ctx context.Context, at Cluster) (*loadgen.Report, error) {
	o, w := &p.options, &p.workload
	cfg := at.Client
	cfg.CallTimeout = max(o.Timeout, client.DefaultCallTimeout)
	c, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := checkLoadAllowed(ctx, c, o); err != nil {
		return nil, err
	}
	l, err := openConnPool(ctx, at, o)
	if err != nil {
		return nil, err
	}
	defer l.close()
	if w.writes != "" {
		at.Print(w.writes)
	}
	result, stats, err := p.load(ctx, at, c, l)
	left, cleanErr := w.cleanUp(ctx, c)
	if err != nil {
		return nil, err
	}
	settings := o.settings()
	settings["asked"] = l.names()
	maps.Copy(settings, w.settings)
	report := result.Report(p.name, settings, w.items, w.perOperation)
	report.LeftBehind = append(report.LeftBehind, left...)
	report.Stats = stats
	return report, cleanErr
}

// load prepares the cluster, and measures.
func (p *Planned) load(ctx context.Context, at Cluster, c *client.Client, l *connPool) (*loadgen.Result, []loadgen.Stat, error) {
	o, w := &p.options, &p.workload
	if w.prepare != nil {
		if err := w.prepare(ctx, c); err != nil {
			return nil, nil, err
		}
	}
	if err := l.catchUp(ctx, c); err != nil {
		return nil, nil, err
	}
	if w.run != nil {
		return w.run(ctx, at, c, l)
	}
	result, err := loadgen.Run(ctx, loadgen.Config{
		Clients: o.Clients, Duration: o.Duration, Count: o.Count, Warmup: o.Warmup, Rate: o.Rate,
		Reason: reasonOf, Progress: at.Progress(p.name),
	}, func(client int) loadgen.Op { return w.operation(l, client) })
	return result, nil, err
}

// cleanUp removes the written data, also after an interruption. It returns what is left.
func (w *workload) cleanUp(ctx context.Context, c *client.Client) ([]string, error) {
	if w.clean == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanTimeout)
	defer cancel()
	left, err := w.clean(ctx, c)
	if err != nil {
		return left, fmt.Errorf("clean up: %w", err)
	}
	return left, nil
}

// reasonOf returns the name under which the report counts an error.
func reasonOf(err error) string {
	if reason := client.Reason(err); reason != "" {
		return reason
	}
	st, ok := status.FromError(err)
	if !ok {
		return err.Error()
	}
	return strings.ToUpper(st.Code().String())
}
