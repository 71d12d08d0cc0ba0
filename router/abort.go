package router

import (
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/backuplog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Abort identifies a table creation that must be aborted, and gives the reason.
type Abort struct {
	Table  metasrv.TableID
	Name   metasrv.TableName
	Token  uint64
	Reason string
}

// Command returns the AbortTable command for this creation. The command carries the creation token,
// so it can't abort another creation.
func (a Abort) Command() *storagepb.AbortTable {
	return &storagepb.AbortTable{TableId: uint64(a.Table), CreationToken: a.Token, Reason: a.Reason}
}

// CreationMonitor finds the table creations that must be aborted. It caches each creation's
// deadline and nodes, so PlanAborts decodes only new creations. Create a new one for each raft
// term, because the cache assumes that views never go backwards.
type CreationMonitor struct {
	cache      map[metasrv.TableID]pendingCreation
	unfinished PendingCreationStats

	mu sync.Mutex
	// renewed has the restores that were renewed since the last call of PlanAborts.
	renewed map[metasrv.TableID]bool
}

// pendingCreation caches the data needed to decide whether to abort one table creation.
type pendingCreation struct {
	// ended is true if the table has left the state CREATING. It never returns to that state.
	ended    bool
	deadline state.LeaderTime
	// restoreTimeout is the time that each renewal gives a restore. It is 0 for other creations.
	restoreTimeout state.LeaderTime
	planned        []plannedNode
	// bytes is the approximate size of the table and its route in the state.
	bytes int
}

// PendingCreationStats holds the number of table creations in progress, and the approximate size of
// their records in bytes.
type PendingCreationStats struct{ Tables, Bytes int }

// Unfinished returns the number and size of table creations in progress, as of the last PlanAborts
// call.
func (c *CreationMonitor) Unfinished() PendingCreationStats { return c.unfinished }

// plannedNode is a node chosen to host replicas of a new table. region is one of its regions, for
// the abort message.
type plannedNode struct {
	nodeIncarnation
	region metasrv.RegionID
}

type nodeIncarnation struct {
	node   metasrv.NodeID
	number metasrv.Incarnation
}

// NodeGoneFunc is a callback that reports whether the given incarnation of a node is permanently
// gone. It also returns a reason for operators.
type NodeGoneFunc func(metasrv.NodeID, metasrv.Incarnation) (bool, string)

// PlanAborts returns the table creations to abort, because their deadline has passed or one of
// their nodes is gone. It skips creations restored from a backup until datanode reports prove that
// they were never committed.
func (c *CreationMonitor) PlanAborts(v state.View, now state.LeaderTime, gone NodeGoneFunc) ([]Abort, error) {
	var aborts []Abort
	var unfinished PendingCreationStats
	gone = memoize(gone)
	pending := make(map[metasrv.TableID]pendingCreation, len(c.cache))
	renewed := c.takeRenewed()
	for id, err := range catalog.PendingIDs(v) {
		if err != nil {
			return nil, err
		}
		one, known := c.cache[id]
		if !known {
			if one, err = readPendingCreation(v, id); err != nil {
				return nil, err
			}
		}
		// Renewals are not stored, so a new metasrv leader assumes one.
		if one.restoreTimeout != 0 && (!known || renewed[id]) {
			one.deadline = now + one.restoreTimeout
		}
		if reason := one.abortReason(now, gone); reason != "" && !IsTableUnreconciled(v, id) {
			table, err := catalog.GetTable(v, id)
			if err != nil {
				return nil, err
			}
			if one.ended = table.State != metasrvpb.TableState_TABLE_STATE_CREATING; !one.ended {
				aborts = append(aborts, Abort{Table: id, Name: catalog.Name(table), Token: table.CreationToken, Reason: reason})
			}
		}
		if !one.ended {
			unfinished.Tables++
			unfinished.Bytes += one.bytes
		}
		pending[id] = one
	}
	c.cache, c.unfinished = pending, unfinished
	return aborts, nil
}

// RenewRestore restarts the timeout of a table that is being restored from a backup. It returns
// ErrCreationEnded if the creation with this token is over. It may run beside PlanAborts.
func (c *CreationMonitor) RenewRestore(v state.View, id metasrv.TableID, token uint64) error {
	table, err := tableByToken(v, id, token)
	if err != nil {
		return err
	}
	if table.State != metasrvpb.TableState_TABLE_STATE_CREATING {
		return creationEndedError(table)
	}
	restore, err := backuplog.Restore(v, id)
	if err != nil {
		return err
	}
	if restore == nil {
		return metasrv.InvalidArgument("table_id", "table %q (id %d) is being created, not restored", catalog.Name(table), id)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.renewed == nil {
		c.renewed = map[metasrv.TableID]bool{}
	}
	c.renewed[id] = true
	return nil
}

func (c *CreationMonitor) takeRenewed() map[metasrv.TableID]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	renewed := c.renewed
	c.renewed = nil
	return renewed
}

func readPendingCreation(v state.View, id metasrv.TableID) (pendingCreation, error) {
	table, err := catalog.GetTable(v, id)
	if err != nil {
		return pendingCreation{}, err
	}
	if table.State != metasrvpb.TableState_TABLE_STATE_CREATING {
		return pendingCreation{ended: true}, nil
	}
	record, err := withRoute(v, table)
	if err != nil {
		return pendingCreation{}, err
	}
	c := pendingCreation{deadline: state.LeaderTime(table.CreationDeadlineMs), bytes: proto.Size(table) + proto.Size(record.Route)}
	restore, err := backuplog.Restore(v, id)
	if err != nil {
		return pendingCreation{}, err
	}
	c.restoreTimeout = state.LeaderTime(restore.GetTimeoutMs())
	for region, replica := range allReplicas(record.Route) {
		on := nodeIncarnation{metasrv.NodeID(replica.NodeId), metasrv.Incarnation(replica.PlannedIncarnation)}
		if !slices.ContainsFunc(c.planned, func(p plannedNode) bool { return p.nodeIncarnation == on }) {
			c.planned = append(c.planned, plannedNode{on, metasrv.RegionID(region.RegionId)})
		}
	}
	return c, nil
}

// abortReason returns why a creation must be aborted. It returns "" if the creation may continue or
// has ended.
func (c *pendingCreation) abortReason(now state.LeaderTime, gone NodeGoneFunc) string {
	switch {
	case c.ended:
		return ""
	case now >= c.deadline && c.restoreTimeout != 0:
		return "the program that restored it from a backup has stopped"
	case now >= c.deadline:
		return "it was not committed before its deadline"
	case c.restoreTimeout != 0: // its caller waits for a node that restarts
		return ""
	}
	for _, p := range c.planned {
		if is, why := gone(p.node, p.number); is {
			return fmt.Sprintf("node %d, planned for region %s, %s", p.node, p.region, why)
		}
	}
	return ""
}

// memoize wraps gone with a cache for one PlanAborts call, because many table creations check the
// same few nodes.
func memoize(gone NodeGoneFunc) NodeGoneFunc {
	type entry struct {
		is  bool
		why string
	}
	known := make(map[nodeIncarnation]entry)
	return func(id metasrv.NodeID, i metasrv.Incarnation) (bool, string) {
		a, asked := known[nodeIncarnation{id, i}]
		if !asked {
			a.is, a.why = gone(id, i)
			known[nodeIncarnation{id, i}] = a
		}
		return a.is, a.why
	}
}
