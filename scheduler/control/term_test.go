package control_test

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// emptyNode is a member whose state is empty. It refuses the first commands.
type emptyNode struct {
	*memory.Node
	refusals int
}

func (n *emptyNode) Glance(use func(state.View)) { use(n.View()) }

func (n *emptyNode) Propose(ctx context.Context, p state.Proposal) (state.Result, error) {
	if n.refusals > 0 {
		n.refusals--
		return state.Result{}, metasrv.ErrDiskFull
	}
	return n.Node.Propose(ctx, p)
}

// A term must begin only when the settings, the default catalog and the default schema exist. It
// must not give up while commands are refused.
func TestBeginCreatesDefaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &emptyNode{Node: memory.New(catalog.NewApplier(), config.NewApplier()), refusals: 5}
		term := termtest.Begin(t, n, 1)
		if !term.Settings().Recorded {
			t.Error("the settings are not recorded")
		}
		if _, err := catalog.GetSchema(n.View(), metasrv.DefaultCatalog, metasrv.DefaultSchema); err != nil {
			t.Error(err)
		}
	})
}

// Run must start all loops. It must not return before the last of them has ended.
func TestRunWaitsForItsLoops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const takes = time.Minute
		var started, ended atomic.Int32
		loop := func(takes time.Duration) func(context.Context) {
			return func(ctx context.Context) {
				started.Add(1)
				<-ctx.Done()
				time.Sleep(takes)
				ended.Add(1)
			}
		}
		end := termtest.Run(termtest.Begin(t, clustertest.New(t), 1), loop(0), loop(takes))
		synctest.Wait()
		if n := started.Load(); n != 2 {
			t.Errorf("%d of 2 loops run", n)
		}
		end()
		if n := ended.Load(); n != 2 {
			t.Errorf("%d of 2 loops had ended when Run returned", n)
		}
	})
}

// A term must wait for the requests that have joined it, and refuse later ones.
func TestEndWaitsForRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term := termtest.Begin(t, clustertest.New(t), 1)
		if !term.BeginRequest() {
			t.Fatal("a request can't join")
		}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			term.End()
		}()
		synctest.Wait()
		select {
		case <-ended:
			t.Error("the term ended before its request")
		default:
		}
		if term.BeginRequest() {
			t.Error("a request joined a term that ends")
		}
		term.EndRequest()
		<-ended
	})
}

// What was planned in a term must change nothing after the term.
func TestLatePlansChangeNothing(t *testing.T) {
	c := clustertest.New(t)
	term := termtest.Begin(t, c, 1)
	c.SetTerm(2)
	err := term.Propose(t.Context(), storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{Name: "late"})
	if !errors.Is(err, metasrv.ErrStaleTerm) {
		t.Errorf("the command got %v", err)
	}
	if _, err := catalog.GetCatalog(c.View(), "late"); !errors.Is(err, metasrv.ErrCatalogNotFound) {
		t.Errorf("the command was executed (error: %v)", err)
	}
}

// Each reason to halt must pause the term, and its end must end the pause.
func TestHaltsPauseTheTerm(t *testing.T) {
	c := clustertest.New(t)
	term := termtest.Begin(t, c, 1)
	configure := func(change *storagepb.ConfigureCluster) {
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, change)
	}
	for _, halt := range []struct {
		kind       string
		begin, end func()
	}{
		{control.HaltQuarantine, func() { c.Quarantined.Store(true) }, func() { c.Quarantined.Store(false) }},
		{
			control.HaltMaintenance,
			func() {
				configure(&storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_BeginMaintenance{
					BeginMaintenance: &storagepb.MaintenanceMode{Reason: "a test", SinceMs: 1},
				}})
			},
			func() {
				configure(&storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_EndMaintenance{EndMaintenance: &storagepb.EndMaintenance{}}})
			},
		},
		{
			control.HaltStorm,
			func() { term.RecordMassFailureHalt(control.Halt{Kind: control.HaltStorm, Reason: "a test"}) },
			func() { term.RecordMassFailureHalt(control.Halt{}) },
		},
	} {
		if why := term.HaltReason(c.View()); why != "" {
			t.Errorf("before %s, the term is paused: %s", halt.kind, why)
		}
		halt.begin()
		if term.HaltReason(c.View()) == "" {
			t.Errorf("%s doesn't pause the term", halt.kind)
		}
		if found, _, err := control.CurrentHalt(c.View()); err != nil || halt.kind != control.HaltStorm && found.Kind != halt.kind {
			t.Errorf("the state halts with %q, %v; want %q", found.Kind, err, halt.kind)
		}
		halt.end()
	}
	if why := term.HaltReason(c.View()); why != "" {
		t.Errorf("the term stays paused: %s", why)
	}
}

// A cluster that has grown too large for its lease gets an extended one before any overload.
func TestLargeClusterGetsExtendedLease(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t)
		term := termtest.Begin(t, c, 1)
		defer termtest.Run(term)()
		nodes := make([]metasrv.NodeID, 1600)
		for i := range nodes {
			nodes[i] = metasrv.NodeID(i + 1)
			c.Register(nodes[i])
		}
		want := func(extended time.Duration) {
			t.Helper()
			time.Sleep(2 * time.Minute)
			if s := term.Settings(); s.ExtendedLease != extended {
				t.Errorf("the settings are %+v, want an extended lease of %s", s, extended)
			}
		}
		c.CreateSpreadTable("first", nodes[:800]...)
		want(0)
		c.CreateSpreadTable("second", nodes[800:]...)
		want(10 * time.Second)
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_LeaseMs{LeaseMs: 5000}})
		want(0)
	})
}
