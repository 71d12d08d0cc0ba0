package datanode

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (w *world) wantFault(what string, want metasrvpb.StorageFault_Kind) {
	w.t.Helper()
	var got metasrvpb.StorageFault_Kind
	for _, f := range w.m.Report().Health.GetStorageFaults() {
		got = f.GetKind()
	}
	if got != want {
		w.t.Errorf("%s: the report has %s, want %s", what, got, want)
	}
}

func TestStorageCallsAreReported(t *testing.T) {
	simulate(t, func(w *world) {
		const none = metasrvpb.StorageFault_KIND_UNSPECIFIED
		w.promote(configWith(2, 2, inSync()))
		read := func(results ...error) {
			for _, err := range results {
				w.want("read", w.m.Read(w.t.Context(), routeIn(2), func() error { return err }), err)
				w.want("write", w.write(), nil)
			}
		}
		read(errAway, errAway, errAway, syscall.EIO, syscall.EIO, nil, syscall.EIO)
		w.wantFault("refusals and sporadic errors", none)
		read(syscall.EIO, syscall.EIO)
		w.wantFault("three errors in a row", metasrvpb.StorageFault_KIND_FAILS)
		read(nil)

		takes := func() { time.Sleep(2 * time.Second) }
		w.want("write", w.write(takes, func() { w.wantFault("an unusually long write", metasrvpb.StorageFault_KIND_HANGS) }), nil)
		for range minSlowWrites - 1 {
			w.want("write", w.write(takes, func() { w.wantFault("a write as long as the last one", none) }), nil)
		}
		w.wantFault("five slow writes", metasrvpb.StorageFault_KIND_SLOW)
		time.Sleep(2 * faultMemory)
		w.wantFault("an idle replica", none)
	})
}

// fragileReplica is a Replica that only counts its entries, and the calls of Drop and Close.
type fragileReplica struct {
	ReplicaInfo
	entries, released atomic.Uint64
}

func (r *fragileReplica) LogEnd() Position { return Position{2, r.entries.Load()} }
func (*fragileReplica) Size() uint64       { return 1 << 30 }
func (r *fragileReplica) Close() error     { return r.Drop() }

func (r *fragileReplica) Drop() error {
	r.released.Add(1)
	return nil
}

func (*fragileReplica) CatchUp(context.Context, *Follower) (*Ack, error) { return nil, errAway }

// openFragile returns a started Node without heartbeats. It calls onOpen for each replica.
func (w *world) openFragile(dir string, onOpen func(*fragileReplica) error) (n *Node[*fragileReplica], stop func()) {
	cfg := Config{ID: 1, Dir: dir, Logger: slog.New(slog.DiscardHandler), AgentConfig: AgentConfig{Units: &client.UnitCounter{}}}
	store, err := openFolderStore(cfg, nil, func(info ReplicaInfo) (*fragileReplica, error) {
		r := &fragileReplica{ReplicaInfo: info}
		return r, onOpen(r)
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.m = NewManager(ManagerConfig{Self: w.m.cfg.Self, Store: store, Heartbeats: w, Leases: w})
	store.manager.Store(w.m)
	w.m.Start()
	return &Node[*fragileReplica]{store: store, manager: w.m}, func() {
		w.m.Close()
		w.want("close", store.close(), nil)
	}
}

func (w *world) addLearner() error {
	return w.m.addLearner(w.t.Context(), &metasrvpb.AddLearner{ReplicaId: 1, Config: &metasrvpb.RegionConfig{RegionId: testRegion, LeaderEpoch: 1}})
}

// wantDamage checks that the replica is unlisted, with the given cause and log.
func (w *world) wantDamage(cause string, entries uint64) {
	w.t.Helper()
	stats := w.m.Report().UnlistedStats
	if len(stats) != 1 || !strings.HasSuffix(stats[0].Damage, cause) || (stats[0].Damage == "") != (cause == "") || stats[0].LogSequence != entries {
		w.t.Errorf("the unlisted replicas are %v, want one with %d entries and the damage %q", stats, entries, cause)
	}
}

func TestDamagedLeaderAcknowledgesNothing(t *testing.T) {
	simulate(t, func(w *world) {
		ctx := w.t.Context()
		n, stop := w.openFragile(w.t.TempDir(), func(*fragileReplica) error { return nil })
		defer stop()
		w.want("creation", w.addLearner(), nil)
		w.promote(configWith(2, 2))
		r := n.store.get(testRegion).replica
		write := func() error {
			return n.Write(ctx, routeIn(2), func(*fragileReplica, uint64) (int, error) {
				if r.entries.Add(1) == 2 {
					r.ReportDamage(errAway)
					synctest.Wait()
				}
				return 1, nil
			})
		}
		w.want("write", write(), nil)
		if write() == nil || w.read() == nil || w.tryPromote(configWith(3, 3)) == nil || len(w.m.leaderships()) > 0 {
			w.t.Error("the damaged replica still serves")
		}
		w.wantDamage("away", 1)
		w.want("drop", w.m.drop(ctx, &metasrvpb.DropRegion{RegionId: testRegion, ReplicaId: 1, LeaderEpoch: 3}), nil)
		if r.released.Load() != 1 {
			w.t.Error("the replica was not dropped")
		}
	})
}

func TestFilledLearnerIsNotEmptied(t *testing.T) {
	simulate(t, func(w *world) {
		n, stop := w.openFragile(w.t.TempDir(), func(*fragileReplica) error { return nil })
		defer stop()
		w.want("creation", w.addLearner(), nil)
		_, err := n.Follow(w.t.Context(), routeIn(1), func(r *fragileReplica) (int, error) {
			r.ReportDamage(errAway)
			return 0, nil
		})
		if err == nil || w.addLearner() == nil {
			w.t.Error("the damaged learner has responded to its leader, or was emptied")
		}
	})
}

func TestDamageWhileOpening(t *testing.T) {
	simulate(t, func(w *world) {
		dir := w.t.TempDir()
		n, stop := w.openFragile(dir, func(r *fragileReplica) error {
			r.ReportDamage(errAway)
			return nil
		})
		w.want("creation", w.addLearner(), nil)
		w.wantDamage("away", 0)
		w.want("second attempt", w.addLearner(), nil)
		if w.addLearner() == nil {
			w.t.Error("the damaged learner got a third attempt")
		}
		stop()
		if n.store.get(testRegion).replica.released.Load() != 1 {
			w.t.Error("the replica was not closed")
		}
		for err, cause := range map[error]string{errAway: "away", ErrDiskFull: ""} {
			_, stop = w.openFragile(dir, func(*fragileReplica) error { return err })
			w.wantDamage(cause, 0)
			stop()
		}

		n, stop = w.openFragile(dir, func(*fragileReplica) error { return nil })
		defer stop()
		w.m.spawn(func() { n.store.measureSizes(w.m.ctx) })
		synctest.Wait()
		if stats := w.m.Report().RegionStats; len(stats) != 1 || stats[0].ApproximateSize <= 1<<30 {
			w.t.Errorf("the report has %v, want the replica with the sum of its sizes", stats)
		}
	})
}
