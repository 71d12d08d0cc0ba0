package cluster

import (
	"errors"
	"testing"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// A list must not examine regions that its filters exclude.
func TestFiltersComeBeforeTheWork(t *testing.T) {
	regions := &regionLister{node: 2} // without a cluster, examining a region would panic
	route := &storagepb.RouteRecord{Regions: []*storagepb.RegionRecord{{RegionId: 1, Replicas: []*storagepb.ReplicaRecord{{NodeId: 1}}}}}
	page := respond.NewMemoryBudget(nil).NewPage(t.Context(), 0)
	if err := errors.Join(regions.addEncodedRoute(page, router.StoredRoute{}), regions.addTableRegions(page, router.Record{Route: route})); err != nil || page.Count != 0 {
		t.Errorf("%d regions of a node without any, %v", page.Count, err)
	}
}
