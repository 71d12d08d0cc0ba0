package shared_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// barrier returns a channel that lift closes. The end of the test closes it too.
func barrier(t *testing.T) (lifted <-chan struct{}, lift func()) {
	ctx, cancel := context.WithCancel(t.Context())
	return ctx.Done(), cancel
}

func TestRegionOpensOnceAndUnderALease(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.setLeases(false)
		expectText(t, s.open(config(0, 2)), "")
		s.expectReport("0@2 opening")
		s.expect(t)
		if err := s.write(config(0, 2), nothing); !errors.Is(err, metasrv.ErrNoLease) {
			t.Errorf("a write without a lease returned %v", err)
		}
		s.setLeases(true)
		newer := config(0, 2)
		newer.ConfVersion = 7
		expectText(t, s.open(config(0, 2))+s.promote(newer), "")
		s.expectReport("0@2 open")
		s.expect(t, "open 0@2")
		s.locked(func() {
			if stat := s.stats[2]; stat.GetConfVersion() != 7 || stat.GetApproximateSize() != 42 {
				t.Errorf("the report is %v", stat)
			}
		})

		otherReplica := config(1, 2)
		otherReplica.RegionId = newer.GetRegionId()
		for _, refusal := range []string{s.open(config(0, 1)), s.open(otherReplica), s.promote(config(0, 1))} {
			expectText(t, refusal, "leader_epoch is too old")
		}
		expectText(t, s.demote(config(0, 1)), "replica not found")
		expectText(t, s.drop(config(0, 1)), "replica not found")
		expectText(t, s.promote(config(0, 3)), "")
		s.expectReport("0@3 open")
		s.expect(t, "close 0@2", "open 0@3")
	})
}

func TestWrongTablesAndConfigurationsAreRefused(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		replicated := config(0, 1)
		replicated.Replicas = append(replicated.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: 9})
		expectText(t, s.open(replicated), "only replica")
		expectText(t, s.openTable(&metasrvpb.Table{Id: tableID}, config(0, 1)), "shared_store_id")
		expectText(t, s.openTable(s.table(tableID+1, 1), config(0, 1)), "doesn't have region")
		expectText(t, s.promote(config(0, 1)), "replica not found")
		s.expectReport()
		s.expect(t)
	})
}

func TestFailedEpochIsReportedAndNeverOpenedAgain(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.on("open 1@1", func(context.Context) error { return errors.New("no checkpoint") })
		s.open(config(0, 1), config(1, 1), config(2, 1))
		err := s.write(config(2, 1), func(_ context.Context, r *region) { r.Resign(errors.New("fenced")) })
		if !errors.Is(err, metasrv.ErrOutcomeUnknown) {
			t.Errorf("the write of a resigning region returned %v", err)
		}
		settle()
		s.expectReport("0@1 open")
		s.takeCalls()
		expectText(t, s.open(config(0, 1), config(1, 1), config(2, 1)), fmt.Sprintf(
			"11: open region %s in epoch 1: no checkpoint\n21: region %s resigned in epoch 1: fenced", metasrv.RegionID(tableID<<32+1), metasrv.RegionID(tableID<<32+2)))
		s.open(config(1, 2))
		s.expect(t, "open 1@2")
	})
}

func TestDemotionWaitsForRequestsAndClose(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.open(config(0, 1))
		stored := s.store.Keys("")
		requestEnds, endRequest := barrier(t)
		closeEnds, endClose := barrier(t)
		written := make(chan error, 1)
		s.on("close 0@1", func(context.Context) error { <-closeEnds; return nil })
		go func() {
			written <- s.write(config(0, 1), func(ctx context.Context, _ *region) { <-ctx.Done(); <-requestEnds })
		}()
		expectText(t, s.demote(config(0, 1)), "")
		if _, outdated := datanode.AsInvalidRoute(s.write(config(0, 1), nothing)); !outdated {
			t.Error("a demoted region doesn't refuse the route")
		}
		s.expect(t, "open 0@1")
		endRequest()
		if err := <-written; !errors.Is(err, metasrv.ErrOutcomeUnknown) {
			t.Errorf("the write returned %v", err)
		}
		settle()
		s.expect(t, "close 0@1")
		s.expectReport("0@1 open")
		endClose()
		settle()
		expectText(t, s.promote(config(0, 1)), "moves to another datanode")
		s.expectReport("0@1 demoted")
		expectText(t, s.drop(config(0, 1)), "")
		s.expectReport()
		if s.expect(t); !slices.Equal(s.store.Keys(""), stored) {
			t.Errorf("the store had %q, and has %q", stored, s.store.Keys(""))
		}
	})
}

func TestHangingEngineDoesNotKeepItsRegion(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		released := t.Context().Done()
		s.on("close 0@1", func(context.Context) error { <-released; return nil })
		s.open(config(0, 1))
		s.demote(config(0, 1))
		time.Sleep(3 * time.Second)
		s.expectReport("0@1 demoted")
		s.open(config(0, 2))
		time.Sleep(15 * time.Second)
		expectText(t, s.open(config(0, 2)), "doesn't release the previous epoch")
		s.expect(t, "open 0@1", "close 0@1")
	})
}

func TestOpensAreBoundedAndNeedACurrentLease(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		released, release := barrier(t)
		var configs []*metasrvpb.RegionConfig
		for number := range uint64(100) {
			configs = append(configs, config(number, 1))
			s.on(fmt.Sprintf("open %d@1", number), func(context.Context) error { <-released; return nil })
		}
		s.open(configs...)
		s.setLeases(false)
		release()
		settle()
		first := len(s.takeCalls())
		s.setLeases(true)
		if rest := len(s.takeCalls()); first != 64 || rest != 36 {
			t.Errorf("%d regions opened before the lease came back, and %d after", first, rest)
		}
	})
}

func TestRequestWaitsForItsRegionToOpen(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.on("open 0@1", func(context.Context) error { time.Sleep(time.Minute); return nil })
		s.open(config(0, 1))
		must(t, s.write(config(0, 1), func(_ context.Context, r *region) {
			if r.Prefix != "5/1024/0/" || r.CheckLease() != nil {
				t.Errorf("the region has the prefix %q, and the lease %v", r.Prefix, r.CheckLease())
			}
		}))
	})
}

func TestRequestsNeedTheirRouteAndALease(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.open(config(0, 2))
		for want, change := range map[string]func(*datanode.Route){
			"WRONG_NODE of the cluster":  func(r *datanode.Route) { r.ClusterId = 9 },
			"WRONG_NODE of the node":     func(r *datanode.Route) { r.NodeId = 9 },
			"INVALID_ROUTE, the region":  func(r *datanode.Route) { r.RegionId++ },
			"INVALID_ROUTE, the replica": func(r *datanode.Route) { r.ReplicaId++ },
			"INVALID_ROUTE, too old":     func(r *datanode.Route) { r.LeaderEpoch-- },
			"INVALID_ROUTE, too new":     func(r *datanode.Route) { r.LeaderEpoch++ },
		} {
			route := routeOf(config(0, 2))
			change(route)
			err := s.Read(t.Context(), route, func(context.Context, *region) (int, error) { return 0, errors.New("served") })
			expectText(t, want, client.Reason(datanode.ToGRPC(err)))
		}
		err := s.Read(t.Context(), routeOf(config(0, 2)), func(context.Context, *region) (int, error) {
			s.setLeases(false)
			return 0, nil
		})
		if !errors.Is(err, metasrv.ErrNoLease) {
			t.Errorf("a read that outlasts its lease returned %v", err)
		}
		s.setLeases(true)
		if err := s.write(config(0, 2), func(context.Context, *region) { s.setLeases(false) }); !errors.Is(err, metasrv.ErrOutcomeUnknown) {
			t.Errorf("a write that outlasts its lease returned %v", err)
		}
		if err := s.write(config(0, 2), func(context.Context, *region) { t.Error("written without a lease") }); !errors.Is(err, metasrv.ErrNoLease) {
			t.Errorf("a write without a lease returned %v", err)
		}
		s.expect(t, "open 0@2")
	})
}

func TestRetainedTableStaysClosedUntilItsUndrop(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.open(config(0, 1))
		retained := s.table(tableID, 2)
		retained.State = metasrvpb.TableState_TABLE_STATE_RETAINED
		s.openTable(retained, config(0, 2))
		s.expectReport("0@2 open")
		s.expect(t, "open 0@1", "close 0@1")
		s.expectKeys("5/catalog/00000000000000001024/00000000000000000001", "5/catalog/00000000000000001024/00000000000000000002")
		if _, ok := errors.AsType[*datanode.InvalidRouteError](s.write(config(0, 2), nothing)); !ok {
			t.Error("a write has got no invalid route")
		}
		s.locked(func() {
			if size := s.stats[2].GetApproximateSize(); size != 0 {
				t.Errorf("the closed region has the size %d", size)
			}
		})

		s.openTable(s.table(tableID, 3), config(0, 3))
		must(t, s.write(config(0, 3), nothing))
		s.expect(t, "open 0@3")
	})
}
