package client

import (
	"github.com/metasrv/metasrv/router/partition"
)

// Preference says which replicas of a region a query asks first.
type Preference int

// Values of Preference.
const (
	// FollowersFirst spreads reads over the followers and falls back to the region leader.
	FollowersFirst Preference = iota
	// LeaderFirst reads from the region leader and falls back to the followers.
	LeaderFirst
)

// ReadTask is a region that a query must read.
type ReadTask struct {
	Region *Region
	// Endpoints has the replicas to ask, at least one. Ask them in this order until one responds.
	Endpoints []Endpoint
}

// PlanSelect returns the regions that may have rows that match all conditions, in the order of
// their partitions. It returns no region if the conditions contradict each other, and all regions
// if the table's partitions are unknown.
//
// The first follower to ask changes with each call for the same route, and from region to region.
// This spreads the load. If a region has no replica, PlanSelect returns ErrRegionUnavailable.
func PlanSelect(r *TableRoute, conditions []partition.Condition, preference Preference) ([]ReadTask, error) {
	turn := r.nextCursor()
	var tasks []ReadTask
	for _, i := range r.prune(conditions) {
		region := &r.Regions[i]
		endpoints := region.endpoints(preference, turn+uint64(i))
		if len(endpoints) == 0 {
			return nil, ErrRegionUnavailable.With("region %s of table %s has no replica that can be read", region.ID, r.Name)
		}
		tasks = append(tasks, ReadTask{Region: region, Endpoints: endpoints})
	}
	return tasks, nil
}

// prune returns the indexes of the regions that may hold matching rows.
func (r *TableRoute) prune(conditions []partition.Condition) []int {
	if r.partitioner != nil {
		return r.partitioner.Prune(conditions)
	}
	every := make([]int, len(r.Regions))
	for i := range every {
		every[i] = i
	}
	return every
}

// endpoints returns the region's replicas in the order in which to ask them.
func (r *Region) endpoints(preference Preference, turn uint64) []Endpoint {
	endpoints := make([]Endpoint, 0, len(r.Followers)+1)
	if preference == LeaderFirst && r.HasLeader() {
		endpoints = append(endpoints, r.Leader)
	}
	n := uint64(len(r.Followers))
	for k := range n {
		endpoints = append(endpoints, r.Followers[(turn+k)%n])
	}
	if preference != LeaderFirst && r.HasLeader() {
		endpoints = append(endpoints, r.Leader)
	}
	return endpoints
}
