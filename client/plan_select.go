package client

import (
	"github.com/metasrv/metasrv/router/partition"
)

// Preference selects whether a query tries a region's leader or its followers first.
type Preference int

// Values of Preference.
const (
	// FollowersFirst spreads reads over the followers and falls back to the region leader.
	FollowersFirst Preference = iota
	// LeaderFirst reads from the region leader and falls back to the followers.
	LeaderFirst
)

// ReadTask is a region that a query must read, with the replicas that can serve it.
type ReadTask struct {
	Region *Region
	// Endpoints lists the replicas to try, in order, until one responds. It is never empty.
	Endpoints []Endpoint
}

// PlanSelect returns a ReadTask for each region of r that may contain rows matching all conditions,
// in partition order. It returns none if the conditions are contradictory, and all regions if the
// partition rule is unknown.
//
// To spread the load, the follower order rotates per call and per region. If a region has no
// replica, PlanSelect returns ErrRegionUnavailable.
func PlanSelect(r *TableRoute, conditions []partition.Condition, preference Preference) ([]ReadTask, error) {
	rotation := r.nextFollowerOffset()
	var tasks []ReadTask
	for _, i := range r.matchingRegions(conditions) {
		region := &r.Regions[i]
		endpoints := region.endpointsInReadOrder(preference, rotation+uint64(i))
		if len(endpoints) == 0 {
			return nil, ErrRegionUnavailable.With("region %s of table %s has no replica that can be read", region.ID, r.Name)
		}
		tasks = append(tasks, ReadTask{Region: region, Endpoints: endpoints})
	}
	return tasks, nil
}

// matchingRegions returns the indexes of the regions that may hold matching rows.
func (r *TableRoute) matchingRegions(conditions []partition.Condition) []int {
	if r.partitioner != nil {
		return r.partitioner.Prune(conditions)
	}
	every := make([]int, len(r.Regions))
	for i := range every {
		every[i] = i
	}
	return every
}

// endpointsInReadOrder returns the region's replicas in the order to try them. rotation selects the
// first follower.
func (r *Region) endpointsInReadOrder(preference Preference, rotation uint64) []Endpoint {
	endpoints := make([]Endpoint, 0, len(r.Followers)+1)
	if preference == LeaderFirst && r.HasLeader() {
		endpoints = append(endpoints, r.Leader)
	}
	n := uint64(len(r.Followers))
	for k := range n {
		endpoints = append(endpoints, r.Followers[(rotation+k)%n])
	}
	if preference != LeaderFirst && r.HasLeader() {
		endpoints = append(endpoints, r.Leader)
	}
	return endpoints
}
