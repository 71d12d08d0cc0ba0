package creation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// start starts a cluster in simulated time. Each datanode sends one heartbeat.
func start(t *testing.T, nodes int, test func(t *testing.T, c *clustertest.Cluster, l *Loop)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t)
		term := termtest.Begin(t, c, 1)
		for id := range metasrv.NodeID(nodes) {
			c.Connect(id+1, term.Tracker, term.Dispatcher)
		}
		test(t, c, New(term, NewPlacer(term.Placed, c)))
	})
}

// plan plans a table with one region.
func plan(t *testing.T, c *clustertest.Cluster, l *Loop, name string) (*storagepb.CreateTable, func(uint64), error) {
	t.Helper()
	req := &metasrvpb.CreateRequest{TableName: clustertest.TableName(name), Replicas: 1}
	return l.Plan(t.Context(), c.View(), req, false)
}

// candidates returns the candidates that the placer passes to a placement.
func (l *Loop) candidates(t *testing.T) *candidateCache {
	t.Helper()
	var found *candidateCache
	done, err := l.placer.place(t.Context(), l.View(), l.Term, func(c *candidateCache) (observed.Counts, error) {
		found = c
		return nil, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	done(0)
	return found
}

// Candidates must be cached, but the replica counts must be current for each creation. A node that
// registers must become a candidate at once.
func TestCandidatesAreCached(t *testing.T) {
	start(t, 3, func(t *testing.T, c *clustertest.Cluster, l *Loop) {
		cached := l.candidates(t)
		if got := time.Until(cached.expires); got != 3*cacheTTLPerNode {
			t.Errorf("3 nodes are cached for %s", got)
		}
		c.CreateTable("one", 2, 1, 2)
		again := l.candidates(t)
		if again != cached {
			t.Error("the same nodes were gathered again")
		}
		if one := again.loads[0]; one.Replicas != 2 || one.Leaders != 2 {
			t.Errorf("node 1 has %+v", one)
		}
		c.Connect(1000, l.Tracker, l.Dispatcher)
		if now := l.candidates(t); len(now.loads) != 4 {
			t.Errorf("%d nodes after one more registered, want 4", len(now.loads))
		}
		now := l.candidates(t)
		if now.isValid(now.tracker, now.nodesRevision, now.expires) {
			t.Error("they are used although their time is over")
		}
		if now.isValid(nil, now.nodesRevision, now.expires.Add(-1)) {
			t.Error("they are used in another term")
		}
	})
}

// A placement may fail only with the current nodes, never with cached ones.
func TestRefusalIsOfTheCurrentNodes(t *testing.T) {
	start(t, 2, func(t *testing.T, _ *clustertest.Cluster, l *Loop) {
		cached := l.candidates(t)
		missing := errors.New("a node is missing")
		var asked []*candidateCache
		_, err := l.placer.place(t.Context(), l.View(), l.Term, func(c *candidateCache) (observed.Counts, error) {
			asked = append(asked, c)
			return nil, missing
		})
		if !errors.Is(err, missing) || len(asked) != 2 || asked[0] != cached || asked[1] == cached {
			t.Errorf("%v after %d attempts, want one with the cached nodes and one with the current nodes", err, len(asked))
		}
	})
}

// Creations must take other unfinished creations into account. Otherwise all of them would choose
// the nodes with the fewest replicas.
func TestCreationsUnderWayCount(t *testing.T) {
	start(t, 4, func(t *testing.T, c *clustertest.Cluster, l *Loop) {
		chosen := map[uint64]int{}
		var ends []func(uint64)
		for i := range 40 {
			command, done, err := plan(t, c, l, fmt.Sprint("t", i))
			if err != nil {
				t.Fatal(err)
			}
			chosen[command.GetRegions()[0].GetReplicas()[0].GetNodeId()]++
			ends = append(ends, done)
		}
		if want := map[uint64]int{1: 10, 2: 10, 3: 10, 4: 10}; !maps.Equal(chosen, want) {
			t.Errorf("replicas by node are %v, want %v", chosen, want)
		}
		for _, done := range ends {
			done(0)
		}
		if n := len(l.placer.reserved); n != 0 {
			t.Errorf("%d nodes have reservations with nothing under way", n)
		}
	})
}

// New creations must be refused while there are too many unfinished ones. The next count must allow
// them again.
func TestUnfinishedCreationsAreBounded(t *testing.T) {
	start(t, 1, func(t *testing.T, c *clustertest.Cluster, l *Loop) {
		for name, full := range map[string]router.PendingCreationStats{"tables": {Tables: maxPendingCreations}, "bytes": {Bytes: maxPendingCreationBytes}} {
			l.limiter.beginRecount()
			l.limiter.finishRecount(full)
			if _, _, err := plan(t, c, l, "t"); !errors.Is(err, metasrv.ErrTooManyCreations) {
				t.Errorf("too many %s: %v", name, err)
			}
			if n := len(l.placer.reserved); n != 0 {
				t.Errorf("%d nodes have reservations for a creation that was refused", n)
			}
		}
		l.limiter.beginRecount()
		l.limiter.finishRecount(router.PendingCreationStats{})
		if _, _, err := plan(t, c, l, "t"); err != nil {
			t.Error(err)
		}
	})
}

// An uncommitted creation must count until its timeout, and then be aborted. In quarantine it must
// only be counted, because its commit may be missing in the restored state.
func TestUncommittedCreationsAreAborted(t *testing.T) {
	start(t, 1, func(t *testing.T, c *clustertest.Cluster, l *Loop) {
		command, done, err := plan(t, c, l, "t")
		if err != nil {
			t.Fatal(err)
		}
		done(c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, command).Revision)
		run := func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			l.Run(ctx)
		}
		run()
		if l.limiter.counted.Tables != 1 || l.limiter.admitted.Tables != 0 {
			t.Errorf("counted are %+v, %+v", l.limiter.counted, l.limiter.admitted)
		}
		c.Advance(time.Minute)
		c.Quarantined.Store(true)
		c.CreateTable("committed", 1, 1)
		run()
		if l.limiter.counted.Tables != 1 || l.limiter.admitted.Tables != 0 {
			t.Errorf("in quarantine, counted are %+v, %+v, want the creation that was left behind", l.limiter.counted, l.limiter.admitted)
		}
		c.Quarantined.Store(false)
		run()
		if l.limiter.counted.Tables != 0 {
			t.Errorf("after the timeout, counted are %+v", l.limiter.counted)
		}
	})
}

// What a table reserves must not be given away twice: not while the creation is under way, not
// afterwards, and not by a change of a table.
func TestReservedThroughput(t *testing.T) {
	start(t, 2, func(t *testing.T, c *clustertest.Cluster, l *Loop) {
		create := func(name, rcus string) (*storagepb.CreateTable, func(uint64), error) {
			req := &metasrvpb.CreateRequest{TableName: clustertest.TableName(name), Replicas: 2, Schema: &metasrvpb.TableSchema{
				Columns: []*metasrvpb.Column{{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING}},
				Options: map[string]string{catalog.OptionRCUs: rcus},
			}}
			return l.Plan(t.Context(), c.View(), req, false)
		}
		command, done, err := create("one", "600")
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := create("two", "500"); !errors.Is(err, metasrv.ErrTooFewDatanodes) {
			t.Errorf("while the first creation is under way: %v", err)
		}
		var created storagepb.TableResult
		result := c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, command)
		if err := result.Decode(&created); err != nil {
			t.Fatal(err)
		}
		done(result.Revision)
		if _, _, err := create("two", "500"); !errors.Is(err, metasrv.ErrTooFewDatanodes) {
			t.Errorf("after the first creation: %v", err)
		}
		_, release, err := create("two", "300")
		if err != nil {
			t.Fatal(err)
		}
		reserve := func(rcus string) error {
			done, err := l.ReserveThroughput(t.Context(), metasrv.TableID(created.Table.Id), &metasrvpb.TableSchema{Options: map[string]string{catalog.OptionRCUs: rcus}})
			if err == nil {
				done(0)
			}
			return err
		}
		if err := errors.Join(reserve("700"), reserve("10")); err != nil {
			t.Errorf("a change to what is free: %v", err)
		}
		if err := reserve("701"); !errors.Is(err, metasrv.ErrTooFewDatanodes) {
			t.Errorf("a change to more than is free: %v", err)
		}
		release(0)
		if err := reserve("1000"); err != nil {
			t.Errorf("after the second creation has failed: %v", err)
		}
	})
}

// A table from an older release may have invalid options. Such a table must stay alterable.
func TestInvalidThroughputCanStay(t *testing.T) {
	start(t, 1, func(t *testing.T, c *clustertest.Cluster, l *Loop) {
		command, done, err := l.Plan(t.Context(), c.View(), &metasrvpb.CreateRequest{TableName: clustertest.TableName("t"), Schema: &metasrvpb.TableSchema{
			Columns: []*metasrvpb.Column{{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING}},
		}}, false)
		if err != nil {
			t.Fatal(err)
		}
		command.Schema.Options = map[string]string{catalog.OptionWCUs: "5k"}
		var created storagepb.TableResult
		result := c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, command)
		if err := result.Decode(&created); err != nil {
			t.Fatal(err)
		}
		done(result.Revision)
		reserve := func(wcus string) error {
			done, err := l.ReserveThroughput(t.Context(), metasrv.TableID(created.Table.Id), &metasrvpb.TableSchema{Options: map[string]string{catalog.OptionWCUs: wcus}})
			if err == nil {
				done(0)
			}
			return err
		}
		if err := reserve("5k"); err != nil {
			t.Errorf("with the value that the table has: %v", err)
		}
		if err := reserve("6k"); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("with another invalid value: %v", err)
		}
	})
}

// A node that returns without replicas is free for new tables, whatever it has served before.
func TestLoadHistoryOfEmptyNodes(t *testing.T) {
	start(t, 3, func(t *testing.T, c *clustertest.Cluster, l *Loop) {
		c.CreateTable("old", 8, 1, 2)
		l.Expected = func(metasrv.NodeID) (load.Load, bool) { return load.Load{Read: 900}, true }
		command, done, err := l.Plan(t.Context(), c.View(), &metasrvpb.CreateRequest{TableName: clustertest.TableName("new"), Replicas: 1, Schema: &metasrvpb.TableSchema{
			Columns: []*metasrvpb.Column{{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING}},
			Options: map[string]string{catalog.OptionRCUs: "500"},
		}}, false)
		if err != nil {
			t.Fatal(err)
		}
		done(0)
		if on := command.Regions[0].Replicas[0].NodeId; on != 3 {
			t.Errorf("the table is on node %d, want 3", on)
		}
	})
}
