package server

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// renumberedView is a state in which the regions of each route have other numbers.
type renumberedView struct {
	state.View
	numbers []uint64
}

func (v renumberedView) Get(key string) ([]byte, bool) {
	value, ok := v.View.Get(key)
	var route storagepb.RouteRecord
	if !ok || !strings.HasPrefix(key, router.RoutePrefix) || proto.Unmarshal(value, &route) != nil {
		return value, ok
	}
	for i, r := range route.Regions {
		r.RegionId = r.RegionId>>32<<32 | v.numbers[i]
	}
	value, err := proto.Marshal(&route)
	return value, err == nil
}

// After splits and merges, region numbers have gaps and are out of order.
func TestRegionNumbersAreNoPositions(t *testing.T) {
	m := startLeader(t)
	table := m.createTable(t, "t", m.addDatanode(t, 1)).GetTableRoutes()[0].GetTable().GetId()
	numbers := []uint64{9, 0, 4}
	m.node.wrapView.Store(new(func(v state.View) state.View { return renumberedView{v, numbers} }))

	for number := range uint64(11) {
		id, want := table<<32|number, "REGION_NOT_FOUND"
		if slices.Contains(numbers, number) {
			want = ""
		}
		_, err := m.cluster().GetLoad(timeout(t), &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_RegionId{RegionId: id}})
		if refusalOf(err).Reason != want {
			t.Errorf("the load of region %d: %v, want %q", number, err, want)
		}
		resp, err := m.cluster().GetRegion(timeout(t), &metasrvpb.GetRegionRequest{RegionId: id})
		if refusalOf(err).Reason != want || want == "" && resp.GetRegion().GetRegionId() != id {
			t.Errorf("region %d: %v, %v", number, resp, err)
		}
	}
	list, err := m.cluster().ListRegions(timeout(t), &metasrvpb.ListRegionsRequest{TableName: tableName("t")})
	got := seq.Map(list.GetRegions(), func(r *metasrvpb.RegionInfo) uint64 { return r.GetRegionId() - table<<32 })
	if !slices.Equal(got, []uint64{0, 4, 9}) {
		t.Errorf("the list has the regions %v: %v", got, err)
	}
}
