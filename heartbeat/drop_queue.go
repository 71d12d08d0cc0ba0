package heartbeat

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// BatchedDropsMinVersion is the command version that introduced ConfirmDropped.nodes.
const BatchedDropsMinVersion = 4

const (
	// The confirmations of a table wait dropWaitPerNode for each node that is yet to confirm, and
	// at most maxDropWait. So a node that is down doesn't keep the others from being drained.
	dropWaitPerNode = 100 * time.Millisecond
	maxDropWait     = 5 * time.Second
	// A command takes no further table once it has this many tables, or once its tables have this
	// many replicas left. Read barriers wait while a command is applied.
	maxDropTables   = 32
	maxDropReplicas = 4096
)

// dropQueue collects the drops that nodes have finished, and commits them table by table. Every
// command rewrites the whole route of a table, so a command for each node would take quadratic
// time.
type dropQueue struct {
	rules    Rules
	term     uint64
	warnings *warningSummary
	running  atomic.Bool
	wake     chan struct{}

	// mu is acquired after a node's mutex.
	mu     sync.Mutex
	tables map[metasrv.TableID]*tableDrops
	// due lists the entries of tables that wait for no more nodes, oldest first.
	due []*tableDrops
}

// tableDrops holds the uncommitted confirmations of one table.
type tableDrops struct {
	id metasrv.TableID
	// replicas is the number of replicas that the table had left at the first confirmation.
	replicas  int
	confirmed map[*nodes.Stream][]*storagepb.DroppedReplica
	awaited   map[metasrv.NodeID]struct{}
	// timer ends the wait for the awaited nodes. It is nil once the table is due.
	timer *time.Timer
}

func newDropQueue(t *Tracker, rules Rules) *dropQueue {
	return &dropQueue{rules: rules, term: t.term, warnings: &t.warnings, wake: make(chan struct{}, 1), tables: map[metasrv.TableID]*tableDrops{}}
}

// ConfirmDrops commits the finished drops of all nodes in batches, until ctx is done. It may be
// called once, and must run until the term ends. Without it, or below BatchedDropsMinVersion, each
// session commits the drops of its node before it responds.
func (d *Dispatcher) ConfirmDrops(ctx context.Context, proposer state.Proposer, log *slog.Logger) {
	q := d.drops
	q.running.Store(true)
	defer q.running.Store(false)
	for ctx.Err() == nil {
		batch := q.takeBatch()
		if len(batch) == 0 {
			select {
			case <-q.wake:
			case <-ctx.Done():
			}
			continue
		}
		_, err := proposer.Propose(ctx, state.Proposal{
			Kind: storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED, Payload: confirmCommand(batch), PlannedTerm: q.term,
		})
		if err != nil && ctx.Err() == nil {
			q.warnings.warn(log, "the confirmation of dropped replicas is delayed", slog.String("error", err.Error()))
		}
		q.finish(batch)
	}
}

// rulesFor returns the rules for comparing the reports of s. If possible, they pass finished drops
// to the queue instead of returning them.
func (q *dropQueue) rulesFor(s *nodes.Stream, v state.View) Rules {
	rules := s.Node.Comparison.GuardDrops(q.rules)
	if !q.running.Load() || v.ClusterVersion() < BatchedDropsMinVersion {
		return rules
	}
	return queueingRules{rules, q, s}
}

// queueingRules moves ComparisonResult.Gone to a dropQueue. The table then counts as compared, so
// it costs later heartbeats nothing, and an interrupted comparison loses no work.
type queueingRules struct {
	Rules
	queue  *dropQueue
	stream *nodes.Stream
}

func (r queueingRules) Agree(v state.View, reporter Reporter, table metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	result, err := r.Rules.Agree(v, reporter, table, report)
	if err == nil && len(result.Gone) > 0 {
		err = r.queue.add(v, r.stream, table, result.Gone)
		result.Gone = nil
	}
	return result, err
}

// add queues the replicas of table that the node of s has deleted. They replace those that s has
// queued before.
func (q *dropQueue) add(v state.View, s *nodes.Stream, table metasrv.TableID, gone []*storagepb.DroppedReplica) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tables[table]
	if t == nil {
		t = &tableDrops{id: table, confirmed: map[*nodes.Stream][]*storagepb.DroppedReplica{}, awaited: map[metasrv.NodeID]struct{}{}}
		if err := q.rules.PlacementsOf(v, table, func(p Placement) {
			t.replicas++
			t.awaited[p.Node] = struct{}{}
		}); err != nil {
			return err
		}
		t.timer = time.AfterFunc(min(time.Duration(len(t.awaited))*dropWaitPerNode, maxDropWait), func() {
			q.mu.Lock()
			defer q.mu.Unlock()
			q.markDue(t)
		})
		q.tables[table] = t
	}
	t.confirmed[s] = gone
	q.stopAwaiting(t, s.ID)
	return nil
}

// stopAwaiting records that node has confirmed. q.mu is held.
func (q *dropQueue) stopAwaiting(t *tableDrops, node metasrv.NodeID) {
	if delete(t.awaited, node); len(t.awaited) == 0 {
		q.markDue(t)
	}
}

// markDue schedules t for a command. t collects confirmations until it is taken. q.mu is held.
func (q *dropQueue) markDue(t *tableDrops) {
	if t.timer == nil {
		return
	}
	t.timer.Stop()
	t.timer, t.awaited = nil, nil
	q.due = append(q.due, t)
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// takeBatch removes and returns the tables for the next command.
func (q *dropQueue) takeBatch() (batch []*tableDrops) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for replicas := 0; len(q.due) > 0 && len(batch) < maxDropTables && replicas < maxDropReplicas; {
		t := q.due[0]
		q.due[0], q.due = nil, q.due[1:]
		delete(q.tables, t.id)
		batch, replicas = append(batch, t), replicas+t.replicas
	}
	return batch
}

// finish has the nodes of a proposed batch compare its tables again with their next heartbeat. This
// repeats the confirmations that failed, or that were ignored because their node has restarted.
func (q *dropQueue) finish(batch []*tableDrops) {
	for _, t := range batch {
		q.mu.Lock()
		if next := q.tables[t.id]; next != nil { // begun while the command was in flight
			for s := range t.confirmed {
				q.stopAwaiting(next, s.ID)
			}
		}
		q.mu.Unlock()
		for s := range t.confirmed {
			s.Node.Lock()
			s.Node.Comparison.AddDirtyTables(t.id)
			s.Node.Unlock()
		}
	}
}

func confirmCommand(batch []*tableDrops) *storagepb.ConfirmDropped {
	cmd := &storagepb.ConfirmDropped{}
	byStream := map[*nodes.Stream]*storagepb.NodeDrops{}
	for _, t := range batch {
		for s, gone := range t.confirmed {
			node := byStream[s]
			if node == nil {
				node = &storagepb.NodeDrops{NodeId: uint64(s.ID), Incarnation: uint64(s.Incarnation)}
				byStream[s], cmd.Nodes = node, append(cmd.Nodes, node)
			}
			node.Replicas = append(node.Replicas, gone...)
		}
	}
	return cmd
}
