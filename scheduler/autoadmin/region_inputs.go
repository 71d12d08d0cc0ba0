package autoadmin

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/load"
)

// regionInputs holds the inputs of a plan that routes and load histories lack. With them, an
// explanation rates a region as the plan did. Most regions take 16 bytes.
type regionInputs struct {
	// layout has only the tables of the plan.
	layout clusterModel
	common []commonInputs
	// recent has the regions that have left a node or are among the busiest, by index.
	recent map[int]recentInputs
}

// commonInputs has the fields of a balance.Region that all regions may have.
type commonInputs struct {
	moved         int64
	mb            float32
	followerReads bool
}

// recentInputs has the recent departures and loads of a balance.Region.
type recentInputs struct {
	left    []int
	latest  *load.Load
	current load.Load
}

func newRegionInputs(c *clusterModel) *regionInputs {
	in := &regionInputs{layout: clusterModel{tables: c.tables}, common: make([]commonInputs, len(c.Regions)), recent: map[int]recentInputs{}}
	for i := range c.Regions {
		r := &c.Regions[i]
		in.common[i] = commonInputs{moved: r.Moved, mb: float32(r.MB), followerReads: r.FollowerReads}
		if r.Left != nil || r.Latest != nil {
			in.recent[i] = recentInputs{left: r.Left, latest: r.Latest, current: r.History.Current()}
		}
	}
	return in
}

// addTo adds the inputs of the given region to r, unless the region is newer than the plan.
func (in *regionInputs) addTo(id metasrv.RegionID, r *balance.Region) {
	i := in.layout.regionIndex(id)
	if i < 0 {
		return
	}
	common, recent := in.common[i], in.recent[i]
	r.Moved, r.MB, r.FollowerReads = common.moved, float64(common.mb), common.followerReads
	r.Left, r.Latest = recent.left, recent.latest
	if recent.latest != nil {
		updated := *r.History
		updated.SetCurrentLoad(recent.current)
		r.History = &updated
	}
}
