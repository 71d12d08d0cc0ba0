package datanode

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func TestSealStopsAWriteThatWaits(t *testing.T) {
	simulate(t, func(w *world) {
		w.locked(func() { w.follower = away })
		w.promote(configWith(2, 1, inSync()))
		result := make(chan error)
		go func() { result <- w.write() }()
		time.Sleep(leader.StallTimeout / 3)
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
	store, err := openFolderStore(cfg, nil, func(ReplicaInfo) (preparer, error) { return replica, nil })
	if err != nil {
		t.Fatal(err)
	}
	w = &world{t: t, lease: leased}
	table := &metasrvpb.Table{Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_STRING}}}}
	for i := range count {
		a := assignmentIn(sourceConfig(testRegion+i, 1, false), 1)
		w.want("creation", store.Create(t.Context(), ReplicaState{Region: metasrv.RegionID(testRegion + i), ID: 1, Table: table, Assignment: a}), nil)
	}
	self := client.Addressee{Node: 1, Cluster: func() uint64 { return 7 }}
	w.m = NewManager(ManagerConfig{Self: self, Store: store, Seals: store.Folder, Heartbeats: w, Leases: w})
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

// queueSeals announces a seal for each of minSealBatch sources.
func (w *world) queueSeals() {
	for i := range uint64(minSealBatch) {
		promote := &metasrvpb.PromoteRegion{ReplicaId: 1, Config: sourceConfig(testRegion+i, 2, true)}
		w.m.HandleQueuedInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_PromoteRegion{PromoteRegion: promote}})
	}
}

func TestSealsShareAWriteThatSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w, stop := openSources(t, dir, minSealBatch, preparer{})
		w.queueSeals()
		w.promote(sourceConfig(testRegion, 2, true))
		if own, _ := w.m.cfg.Store.State(testRegion); own.isSealed() || !w.m.state(testRegion).isSealed() {
			t.Error("the seal is not in the batch")
		}
		time.Sleep(time.Minute)
		stop()

		w, stop = openSources(t, dir, 0, preparer{})
		defer stop()
		wantFormat := func(want int) {
			t.Helper()
			time.Sleep(time.Minute)
			if got := w.m.cfg.Seals.(*Folder).identity.Load().Format; got != want {
				t.Errorf("the folder has format %d, want %d", got, want)
			}
		}
		wantFormat(sealedFormat)
		w.wantInvalidRoute("a read after the restart", w.read())
		for i := range uint64(minSealBatch) {
			if config := w.m.Describe(t.Context(), metasrv.RegionID(testRegion+i), 1).Config; !proto.Equal(config, sourceConfig(testRegion+i, 2, true)) {
				t.Errorf("a restore would get %v", config)
			}
			w.promote(sourceConfig(testRegion+i, 3, false))
		}
		w.want("a read after the seal", w.read(), nil)
		wantFormat(identityFormat)
	})
}

func TestSharedSealIsNotReportedDuringAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, stop := openSources(t, t.TempDir(), minSealBatch, preparer{})
		defer stop()
		w.want("the write", w.write(func() {
			w.queueSeals()
			w.promote(sourceConfig(testRegion+1, 2, true))
			if stats := w.m.Report().RegionStats; stats[0].ConfVersion != 1 || stats[1].ConfVersion != 2 {
				t.Errorf("the report begins with %v", stats[:2])
			}
		}), nil)
	})
}

// Store.Assign must store a configuration that has more news than its seal.
func TestSealWithAnotherChangeIsNotShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, stop := openSources(t, t.TempDir(), minSealBatch, preparer{})
		defer stop()
		other := sourceConfig(testRegion, 1, false)
		other.Replicas[0].Peer = &metasrvpb.Peer{Id: 1, Addr: "old"}
		w.promote(other)
		w.queueSeals()
		w.promote(sourceConfig(testRegion, 2, true))
		if own, _ := w.m.cfg.Store.State(testRegion); !own.isSealed() {
			t.Errorf("the replica has stored %v", own.Config)
		}
	})
}
