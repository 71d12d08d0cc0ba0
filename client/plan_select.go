package client

import (
	"slices"

	"github.com/metasrv/metasrv"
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
	// LeaderOnly never reads from a follower.
	LeaderOnly
)

// ReadTask is a region that a query must read, with the replicas that can serve it.
type ReadTask struct {
	Region *Region
	// Endpoints lists the replicas to try, in order, until one responds. PlanSelect never leaves
	// it empty.
	Endpoints []Endpoint
}

// PlanSelect returns a ReadTask for each region of r that may contain rows matching all conditions,
// in partition order. It returns none if the conditions are contradictory, and all regions if the
// partition rule is unknown.
//
// To spread the load, the follower order rotates per call and per region. If a region has no
// replica, PlanSelect returns ErrRegionUnavailable.
func PlanSelect(r *TableRoute, conditions []partition.Condition, preference Preference) ([]ReadTask, error) {
	tasks := ReadPolicy{Preference: preference}.Plan(r, conditions)
	for _, task := range tasks {
		if len(task.Endpoints) == 0 {
			return nil, ErrRegionUnavailable.With("region %s of table %s has no replica that can be read", task.Region.ID, r.Name)
		}
	}
	return tasks, nil
}

// ReadPolicy orders the replicas of a region for a read. The zero value asks followers first.
//
// A route can't show that a follower is up to date. The follower must check that with its leader:
// see Manager.ReadIndex in package client/datanode.
type ReadPolicy struct {
	Preference Preference
	// Near, if not nil, selects the datanodes to ask before all others, for example by Zones.
	// Preference orders the replicas within both groups.
	Near func(metasrv.NodeID) bool
}

// Plan is like PlanSelect. But a region without an eligible replica gets a task without endpoints,
// so that the caller can wait for a failover.
func (p ReadPolicy) Plan(r *TableRoute, conditions []partition.Condition) []ReadTask {
	rotation := r.nextFollowerOffset()
	var tasks []ReadTask
	for _, i := range r.matchingRegions(conditions) {
		tasks = append(tasks, p.Task(&r.Regions[i], rotation+uint64(i)))
	}
	return tasks
}

// Task returns the task for one region. rotation selects the first follower: a retry can pass the
// number of its attempt.
func (p ReadPolicy) Task(r *Region, rotation uint64) ReadTask {
	var near, far Region
	groupOf := func(e Endpoint) *Region {
		if p.Near != nil && p.Near(e.NodeID) {
			return &near
		}
		return &far
	}
	if r.HasLeader() {
		groupOf(r.Leader).Leader = r.Leader
	}
	if p.Preference != LeaderOnly {
		for _, e := range r.Followers {
			group := groupOf(e)
			group.Followers = append(group.Followers, e)
		}
	}
	return ReadTask{Region: r, Endpoints: slices.Concat(
		near.endpointsInReadOrder(p.Preference, rotation), far.endpointsInReadOrder(p.Preference, rotation))}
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
