package datanode

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func TestSealStopsAWriteThatWaits(t *testing.T) {
	simulate(t, func(w *world) {
		w.locked(func() { w.follower = away })
		w.promote(configWith(2, 1, inSync()))
		result := make(chan error)
		go func() { result <- w.write() }()
		time.Sleep(stallTimeout / 3)
		sealed := configWith(2, 2, inSync())
		sealed.Lineage = &metasrvpb.Lineage{Sealed: true}
		w.promote(sealed)
		w.locked(func() { w.follower = storing(1) })
		w.wantInvalidRoute("the write", <-result)
		w.wantInvalidRoute("a read", w.read())
		w.promote(configWith(2, 3, inSync()))
		w.want("after the seal", w.write(), nil)
	})
}

// preparer is an empty replica whose PrepareSwitch returns the next of results.
type preparer struct {
	Replica
	results chan error
}

func (preparer) LogEnd() Position                                             { return Position{} }
func (preparer) Drop() error                                                  { return nil }
func (preparer) Filled() ([]Position, error)                                  { return []Position{{}}, nil }
func (preparer) Fill(context.Context, []Replica, *partition.Keys) error       { return nil }
func (preparer) FinishFill(context.Context, []Replica, *partition.Keys) error { return nil }

func (p preparer) PrepareSwitch(ctx context.Context, _ []Replica, _ *partition.Keys) error {
	select {
	case err := <-p.results:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sourceConfig returns a configuration in which replica 1 leads a region with one target.
func sourceConfig(region, conf uint64, sealed bool) *metasrvpb.RegionConfig {
	config := configWith(2, conf)
	config.RegionId = region
	config.Lineage = &metasrvpb.Lineage{Sealed: sealed, Targets: []*metasrvpb.TargetRegion{{
		RegionId: region + 1000, Replicas: []*metasrvpb.TargetReplica{{ReplicaId: 2, NodeId: 1}},
		Lineage: &metasrvpb.Lineage{Keys: &metasrvpb.RegionKeys{Columns: []string{"k"}, Modulus: 1}, Sources: []*metasrvpb.SourceRegion{{RegionId: region}}},
	}}}
	return config
}

// openSources starts a Manager on the data folder dir, in which it first creates count sources.
func openSources(t *testing.T, dir string, count uint64, replica preparer) (w *world, stop func()) {
	t.Helper()
	cfg := Config{Dir: dir, ID: 1, AgentConfig: AgentConfig{Units: &client.UnitCounter{}}}
	store, err := openFolderStore(cfg, func(ReplicaInfo) (preparer, error) { return replica, nil })
	if err != nil {
		t.Fatal(err)
	}
	w = &world{t: t, lease: leased}
	table := &metasrvpb.Table{Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_STRING}}}}
	for i := range count {
		a := assignmentIn(sourceConfig(testRegion+i, 1, false), 1)
		w.want("creation", store.Create(t.Context(), ReplicaState{Region: metasrv.RegionID(testRegion + i), ID: 1, Table: table, Assignment: a}), nil)
	}
	w.m = NewManager(ManagerConfig{Self: client.Addressee{Node: 1, Cluster: func() uint64 { return 7 }}, Store: store, Heartbeats: w, Leases: w})
	w.m.Start()
	synctest.Wait()
	return w, func() {
		w.m.Close()
		w.want("close", store.close(), nil)
	}
}

func TestOnlyAPreparedTargetPermitsTheSwitch(t *testing.T) {
	for _, result := range []error{nil, errAway} {
		synctest.Test(t, func(t *testing.T) {
			replica := preparer{results: make(chan error, 1)}
			w, stop := openSources(t, t.TempDir(), 1, replica)
			defer stop()
			report := func() *metasrvpb.FillReport {
				time.Sleep(2 * longRound)
				return w.m.Report().Fills[0]
			}
			if r := report(); !r.CaughtUp || r.Preparing || len(r.Sources) > 0 {
				t.Errorf("before the seal: %v", r)
			}
			w.promote(sourceConfig(testRegion, 2, true))
			if r := report(); !r.Preparing || len(r.Sources) > 0 {
				t.Errorf("during PrepareSwitch: %v", r)
			}
			replica.results <- result
			if r, ok := report(), result == nil; r.Preparing || (len(r.Sources) == 1) != ok || (r.Failures < fatalFailures) != ok {
				t.Errorf("after PrepareSwitch has returned %v: %v", result, r)
			}
		})
	}
}
