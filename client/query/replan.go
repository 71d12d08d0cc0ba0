package query

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/router/partition"
)

// Regions selects the regions of a table that can match all conditions, and orders their replicas.
type Regions struct {
	Route      *client.TableRoute
	Conditions []partition.Condition
	Policy     client.ReadPolicy
}

// Task is the read of one region.
type Task struct {
	client.ReadTask
	// Route has the region.
	Route *client.TableRoute
	// Filter is set by Gather if the query has read a part of the region's rows from a region that
	// was merged into it. The ReadFunc must apply it.
	Filter *Filter
	// Plan is set by Plan.Run. It is the sub-query for this region.
	Plan *Plan
}

// ReplacedError is the error of a ReadFunc that has emitted nothing, and finds that a newer route
// lacks its region. The query then reads the rows by that route.
type ReplacedError struct {
	Route *client.TableRoute
}

// Error names the table.
func (e *ReplacedError) Error() string {
	return fmt.Sprintf("a region of table %s was replaced", e.Route.Name)
}

// outcome is what a pass did with a partition.
type outcome byte

const (
	notNeeded outcome = iota
	wasRead
	wasReplaced
)

// pass is the part of a query that was read by one route.
type pass struct {
	rule *partition.Partitioner
	// outcomes has an entry for each partition.
	outcomes []outcome
}

// newPass returns the pass in which the regions of tasks were read, except the replaced ones.
func newPass(route *client.TableRoute, tasks []Task, replaced []bool) (pass, error) {
	rule, err := route.Partitioner()
	if err != nil {
		return pass{}, err
	}
	p := pass{rule, make([]outcome, rule.Len())}
	for i, task := range tasks {
		if p.outcomes[task.Region.Partition] = wasRead; replaced[i] {
			p.outcomes[task.Region.Partition] = wasReplaced
		}
	}
	return p, nil
}

// tasks returns the reads for the rows that the earlier passes have left.
func (r Regions) tasks(earlier []pass) ([]Task, error) {
	rule, err := r.Route.Partitioner()
	if err != nil && len(earlier) > 0 {
		return nil, err
	}
	var tasks []Task
	for _, task := range r.Policy.Plan(r.Route, r.Conditions) {
		if filter, needed := remainder(earlier, rule, task.Region.Partition); needed {
			tasks = append(tasks, Task{ReadTask: task, Route: r.Route, Filter: filter})
		}
	}
	return tasks, nil
}

// remainder reports whether partition i of rule may have unread rows. It returns a filter if the
// partition may also have rows that were read.
func remainder(earlier []pass, rule *partition.Partitioner, i int) (_ *Filter, needed bool) {
	var partly []pass
	for _, p := range earlier {
		overlapping := p.rule.Overlapping(rule, i)
		has := func(o outcome) bool {
			return slices.ContainsFunc(overlapping, func(k int) bool { return p.outcomes[k] == o })
		}
		if !has(wasReplaced) {
			return nil, false
		}
		if has(wasRead) {
			partly = append(partly, p)
		}
	}
	if partly == nil {
		return nil, true
	}
	return &Filter{partly}, true
}

func hasRegion(route *client.TableRoute, id metasrv.RegionID) bool {
	return slices.ContainsFunc(route.Regions, func(r client.Region) bool { return r.ID == id })
}
