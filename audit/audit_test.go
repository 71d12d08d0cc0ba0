package audit_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/audit"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// cluster is a state machine in memory with audited calls.
type cluster struct {
	*memory.Node
	t *testing.T
}

func newCluster(t *testing.T) cluster { return cluster{memory.New(audit.NewApplier()), t} }

func (c cluster) propose(cmd *storagepb.RecordCalls) error {
	_, err := c.Propose(c.t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS, Payload: cmd})
	return err
}

func (c cluster) record(run, first uint64, calls ...*metasrvpb.AuditedCall) {
	c.t.Helper()
	if err := c.propose(&storagepb.RecordCalls{Member: "m1", Run: run, First: first, Calls: calls}); err != nil {
		c.t.Fatal(err)
	}
}

// latest returns the objects of the selected calls, with their counts if they stand for several.
func (c cluster) latest(f audit.Filter, before audit.Position) string {
	c.t.Helper()
	var found []string
	for call, err := range audit.Latest(c.View(), f, before) {
		if err != nil {
			c.t.Fatal(err)
		}
		text := call.Object
		if call.Count > 1 {
			text += fmt.Sprintf("×%d", call.Count)
		}
		found = append(found, text)
	}
	return strings.Join(found, " ")
}

func call(object string) *metasrvpb.AuditedCall {
	return &metasrvpb.AuditedCall{
		TimeMs: 100, FirstMs: 100, Who: "ann", Role: metasrvpb.Role_ROLE_OPERATOR, Address: "10.0.0.7",
		Method: "Cluster/StartProcedure", Object: object, Outcome: audit.OK, Count: 1,
	}
}

func refusal(who string, timeMs int64) *metasrvpb.AuditedCall {
	c := call("of-" + who)
	c.Who, c.Role, c.TimeMs, c.FirstMs, c.Outcome = who, metasrvpb.Role_ROLE_READER, timeMs, timeMs, metasrv.ErrPermissionDenied.Reason
	return c
}

// A member repeats a command if it got no response. The state may have the calls already.
func TestRepeatedCommandsAddNothing(t *testing.T) {
	c := newCluster(t)
	c.record(5, 1, call("a"), call("b"))
	c.record(5, 1, call("a"), call("b"))
	c.record(5, 2, call("b"), call("c"))
	c.record(6, 1, call("d")) // the process has started again
	c.record(6, 1, call("d"))
	if got := c.latest(audit.Filter{}, audit.Position{}); got != "d c b a" {
		t.Errorf("the state has %q", got)
	}
}

func TestFilters(t *testing.T) {
	c := newCluster(t)
	drop := call("table greptime.public.cpu")
	drop.Who, drop.Address, drop.Method, drop.TimeMs = "bob", "10.0.0.8", "Router/Delete", 200
	failed := call("drain")
	failed.Outcome = metasrv.ErrNodeNotFound.Reason
	c.record(1, 1, call("first"), drop, failed)
	for name, test := range map[string]struct {
		filter audit.Filter
		before audit.Position
		want   string
	}{
		"all":     {audit.Filter{}, audit.Position{}, "table greptime.public.cpu drain first"},
		"before":  {audit.Filter{}, audit.Position{TimeMs: 100, ID: 2}, "first"},
		"since":   {audit.Filter{SinceMs: 200}, audit.Position{}, "table greptime.public.cpu"},
		"name":    {audit.Filter{Who: "bob"}, audit.Position{}, "table greptime.public.cpu"},
		"address": {audit.Filter{Who: "10.0.0.7"}, audit.Position{}, "drain first"},
		"method":  {audit.Filter{Method: "delete"}, audit.Position{}, "table greptime.public.cpu"},
		"object":  {audit.Filter{Object: "CPU"}, audit.Position{}, "table greptime.public.cpu"},
		"failed":  {audit.Filter{OnlyFailed: true}, audit.Position{}, "drain"},
		"both":    {audit.Filter{Who: "ann", Method: "delete"}, audit.Position{}, ""},
	} {
		if got := c.latest(test.filter, test.before); got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}

// Callers without rights, and nodes that create many tables, don't displace the calls of people.
func TestSharesAreBounded(t *testing.T) {
	c := newCluster(t)
	c.record(1, 1, call("kept"))
	number := uint64(2)
	add := func(count int, next func(i int) *metasrvpb.AuditedCall) {
		for done := 0; done < count; done += 1000 {
			calls := make([]*metasrvpb.AuditedCall, 1000)
			for i := range calls {
				calls[i] = next(done + i)
			}
			c.record(1, number, calls...)
			number += uint64(len(calls))
		}
	}
	add(audit.MaxDeniedCalls+2000, func(i int) *metasrvpb.AuditedCall { return refusal(fmt.Sprint(i), 100) })
	add(audit.MaxNodeCalls+1000, func(i int) *metasrvpb.AuditedCall {
		created := call(fmt.Sprint("t", i))
		created.Role = metasrvpb.Role_ROLE_FRONTEND
		return created
	})
	found := strings.Fields(c.latest(audit.Filter{}, audit.Position{}))
	if len(found) != audit.MaxNodeCalls+audit.MaxDeniedCalls+1 || found[0] != "t10999" || found[audit.MaxNodeCalls-1] != "t1000" ||
		found[audit.MaxNodeCalls] != "of-2999" || found[len(found)-2] != "of-2000" || found[len(found)-1] != "kept" {
		t.Errorf("the state has %d calls, from %s to %s", len(found), found[0], found[len(found)-1])
	}
}

func TestEqualRefusalsAreCounted(t *testing.T) {
	c := newCluster(t)
	many := refusal("eve", 500)
	many.Count, many.FirstMs = 40, 400
	c.record(1, 1, refusal("eve", 300), refusal("bob", 350), many)
	if got := c.latest(audit.Filter{}, audit.Position{}); got != "of-eve×41 of-bob" {
		t.Errorf("the state has %q", got)
	}
	for got := range audit.Latest(c.View(), audit.Filter{Who: "eve"}, audit.Position{}) {
		if got.FirstMs != 300 || got.TimeMs != 500 {
			t.Errorf("from %d to %d, want 300 to 500", got.FirstMs, got.TimeMs)
		}
	}
}

func TestInvalidCommands(t *testing.T) {
	c := newCluster(t)
	for name, cmd := range map[string]*storagepb.RecordCalls{
		"no member": {Run: 1, First: 1, Calls: []*metasrvpb.AuditedCall{call("a")}},
		"too large": {Member: "m1", Run: 1, First: 1, Calls: []*metasrvpb.AuditedCall{call("a"), call(strings.Repeat("x", audit.MaxBytes))}},
	} {
		if err := c.propose(cmd); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if got := c.latest(audit.Filter{}, audit.Position{}); got != "" {
		t.Errorf("a refused command has added %q", got)
	}
}
