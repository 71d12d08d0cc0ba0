package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"strings"
	"sync"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/localcluster"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// metasrvDriver is the storeDriver for metasrv.
type metasrvDriver struct {
	label         string
	bin, metactl  string
	serverOptions []string
}

func (m metasrvDriver) name() string { return m.label }

func (m metasrvDriver) memberCommand(c *cluster, member *localcluster.Member) *exec.Cmd {
	return member.Command(m.bin, c.peers, m.serverOptions...)
}

func (metasrvDriver) leads(ctx context.Context, member *localcluster.Member) bool {
	return member.Leads(ctx)
}

// runWorkload runs metactl bench.
func (m metasrvDriver) runWorkload(ctx context.Context, c *cluster, l workload) (*loadgen.Report, error) {
	args := []string{
		"bench", l.op, "--yes", "-o", "json", "--endpoints", strings.Join(c.client, ","), "--clients", fmt.Sprint(l.clients),
		"--warmup", l.warmup.String(), "--duration", l.duration.String(), "--count", fmt.Sprint(l.count), "--rate", fmt.Sprint(l.rate),
	}
	switch l.op {
	case "put":
		args = append(args, "--keep", fmt.Sprintf("--sequential=%v", l.sequential))
	case "range":
		args = append(args, "--fill=false")
	}
	if l.keys > 0 {
		args = append(args, "--keys", fmt.Sprint(l.keys), "--value-size", fmt.Sprint(l.valueSize))
	}
	cmd := exec.CommandContext(ctx, m.metactl, append(args, l.extraArgs...)...)
	if l.reportOnCancel {
		cmd.Cancel = func() error {
			// With ErrProcessDone, the exit status alone decides whether the command has failed.
			return cmp.Or(cmd.Process.Signal(os.Interrupt), os.ErrProcessDone)
		}
	}
	return runLoadCommand(cmd, l.triggers)
}

// outputTrigger is an io.Writer that buffers output. It runs each trigger once, in a goroutine, as
// soon as the output contains its text.
type outputTrigger struct {
	output   bytes.Buffer
	triggers map[string]func()
	work     sync.WaitGroup
}

func (a *outputTrigger) Write(p []byte) (int, error) {
	n, err := a.output.Write(p)
	for text, trigger := range a.triggers {
		if bytes.Contains(a.output.Bytes(), []byte(text)) {
			a.work.Go(trigger)
			delete(a.triggers, text)
		}
	}
	return n, err
}

// runLoadCommand runs the load generator cmd, and parses the JSON report that it prints.
// See workload.triggers.
func runLoadCommand(cmd *exec.Cmd, triggers map[string]func()) (*loadgen.Report, error) {
	var out bytes.Buffer
	says := &outputTrigger{triggers: maps.Clone(triggers)}
	defer says.work.Wait()
	cmd.Stdout, cmd.Stderr = &out, says
	proc.KillWithParent(cmd)
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, says.output.String())
	}
	r := &loadgen.Report{}
	if err := json.Unmarshal(out.Bytes(), r); err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(cmd.Args, " "), err)
	}
	return r, nil
}

// connect returns a client that reads at its first endpoint.
func (metasrvDriver) connect(endpoints []string, options ...grpc.DialOption) (*storeClient, error) {
	db, err := replicated.NewClient(client.Config{Endpoints: endpoints, ReadFrom: client.ReadFromNearest, DialOptions: options}, options...)
	if err != nil {
		return nil, err
	}
	table := frontend.TableName(kitcluster.Table)
	route := &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{{CatalogName: table.Catalog, SchemaName: table.Schema, TableName: table.Table}}}
	return &storeClient{
		Closer: db,
		put: func(ctx context.Context, key string) error {
			return errorOf(db.Metasrv().Store().Put(ctx, &metasrvpb.PutRequest{Key: []byte(key), Value: smallValue}))
		},
		get: func(ctx context.Context, key string) error {
			return errorOf(db.Metasrv().Store().Range(ctx, &metasrvpb.RangeRequest{Key: []byte(key)}))
		},
		route: func(ctx context.Context, _ string) error { return errorOf(db.Metasrv().Router().Route(ctx, route)) },
		write: func(ctx context.Context, key string) error {
			return errorOf(db.Write(ctx, kitcluster.Table, key, smallValue))
		},
	}, nil
}

func errorOf[T any](_ T, err error) error { return err }
