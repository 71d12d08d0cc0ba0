package server

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// A list reuses the observation of an earlier page. A replica that was created on a new disk since
// then must not count as lost.
func TestReplicaOnANewDiskIsNotLost(t *testing.T) {
	m := startLeader(t)
	d := m.addDatanode(t, 1).successor(t, m, "disk")
	d.beat(t)
	earlier := observed.New(m.node.View(), m.member.Term().Tracker, nil, time.Now())
	if _, err := earlier.Nodes(); err != nil {
		t.Fatal(err)
	}
	earlier.CacheNodes()
	before, _ := earlier.Registration(1)

	d = d.successor(t, m, "a new disk")
	d.incarnation = d.beat(t).GetIncarnation()
	m.createTable(t, "t", d)
	record, err := router.Find(m.node.View(), catalog.NameOf(tableName("t")))
	if err != nil {
		t.Fatal(err)
	}
	replica := record.Route.GetRegions()[0].GetReplicas()[0]
	if replica.GetStorageGeneration() == before.StorageGeneration {
		t.Fatal("the replica is on the old disk")
	}
	if found := earlier.With(m.node.View()).Condition(replica); found == router.OtherStorage {
		t.Error("the replica counts as lost")
	}
}

// The cache for further pages of a list must not hold a view. A view keeps the old value of each
// later change in memory.
func TestListKeepsNoState(t *testing.T) {
	m := startLeader(t)
	m.addDatanode(t, 1)
	if _, err := m.cluster().ListRegions(timeout(t), &metasrvpb.ListRegionsRequest{}); err != nil {
		t.Fatal(err)
	}
	if m.member.Term().CachedObservation.Load().View != nil {
		t.Error("the list keeps a view")
	}
}
