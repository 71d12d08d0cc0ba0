package shared_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const memberHost = "10.0.0.100"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// region is an open region of an engine.
type region struct{ shared.RegionInfo }

func (*region) Size() uint64 { return 42 }

// engine records its calls, such as "open 0@1" for region number 0 in epoch 1.
type engine struct {
	mu    sync.Mutex
	calls []string
	// hooks replace the results of calls.
	hooks map[string]func(context.Context) error
	// usesNames is the opposite of IgnoresRenames.
	usesNames atomic.Bool
}

func (e *engine) on(call string, hook func(context.Context) error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.hooks == nil {
		e.hooks = map[string]func(context.Context) error{}
	}
	e.hooks[call] = hook
}

func (e *engine) call(ctx context.Context, format string, args ...any) error {
	e.mu.Lock()
	call := fmt.Sprintf(format, args...)
	hook := e.hooks[call]
	e.calls = append(e.calls, call)
	e.mu.Unlock()
	if hook == nil {
		return nil
	}
	return hook(ctx)
}

func (e *engine) Open(ctx context.Context, info shared.RegionInfo) (*region, error) {
	return &region{info}, e.call(ctx, "open %d@%d", info.Region.Number(), info.Epoch)
}

func (e *engine) Close(ctx context.Context, r *region) error {
	return e.call(ctx, "close %d@%d", r.Region.Number(), r.Epoch)
}

func (e *engine) IgnoresRenames() bool { return !e.usesNames.Load() }

func (e *engine) Purge(ctx context.Context, table shared.TableInfo) error {
	return e.call(ctx, "purge %s", table.Prefix)
}

// takeCalls returns the calls since its last call.
func (e *engine) takeCalls() (calls []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	calls, e.calls = e.calls, nil
	return calls
}

func (e *engine) expect(t *testing.T, want ...string) {
	t.Helper()
	if got := e.takeCalls(); !slices.Equal(got, want) {
		t.Fatalf("the engine got %q, want %q", got, want)
	}
}

// creator is an engine with the method Create.
type creator struct{ *engine }

func (c creator) Create(ctx context.Context, info shared.RegionInfo) error {
	return c.call(ctx, "create %s", info.Prefix)
}

func testLogger(t *testing.T) *slog.Logger { return slog.New(slog.NewTextHandler(t.Output(), nil)) }

func clientConfig(host *memnet.Host) client.Config {
	return client.Config{
		Endpoints:   []string{memberHost + ":1"},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(host.Dial), grpc.WithTransportCredentials(insecure.NewCredentials())},
	}
}

// node is a running Node in simulated time.
type node struct {
	*shared.Node[*region]
	host *memnet.Host
	// stop ends the process like SIGTERM, and returns the error of Run.
	stop func() error
}

func startNode(t *testing.T, network *memnet.Net, id metasrv.NodeID, cfg shared.Config, e shared.Engine[*region]) *node {
	t.Helper()
	ip, began := fmt.Sprint("10.0.0.", id), time.Now()
	n := &node{host: network.Host(ip)}
	cfg.ID, cfg.Addr, cfg.Metasrv, cfg.Logger = id, ip+":1", clientConfig(n.host), testLogger(t)
	cfg.Keeper = client.NewRegionKeeperWithClock(func() time.Duration { return time.Since(began) })
	var err error
	n.Node, err = shared.NewNode(t.Context(), cfg, e)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	n.stop = sync.OnceValue(func() error {
		defer n.Close()
		cancel()
		return <-done
	})
	t.Cleanup(func() { _ = n.stop() })
	return n
}
