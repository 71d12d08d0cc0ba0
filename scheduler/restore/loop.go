package restore

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// period is the shortest pause between two rounds. After a round that changes nothing, the
	// pause is at least idlePauseFactor times as long as the round.
	period          = 200 * time.Millisecond
	idlePauseFactor = 10
	// acceptTimeout is how long AcceptDataLoss may take.
	acceptTimeout = 5 * time.Minute
	// maxCommandBytes is the size after which a command is proposed.
	maxCommandBytes = 256 << 10
)

// Loop rebuilds the routes in one term.
type Loop struct {
	*control.Term
	// roundSlot is a lock that allows one round at a time.
	roundSlot chan struct{}
	// namesReserved is closed when the tables on all running datanodes are adopted, so that new
	// tables can't take their names.
	namesReserved     chan struct{}
	markNamesReserved func()
	orphaned          atomic.Uint64
	// renamed is the result of findRenamed. It is up to date if renamedKnown is set.
	renamed      atomic.Pointer[[]metasrv.TableID]
	renamedKnown atomic.Bool
}

// New returns the loop of a term.
func New(t *control.Term) *Loop {
	l := &Loop{Term: t, roundSlot: make(chan struct{}, 1), namesReserved: make(chan struct{})}
	l.markNamesReserved = sync.OnceFunc(func() { close(l.namesReserved) })
	if view := t.View(); state.RestoredAt(view) == 0 || !control.Quarantined(view) {
		l.markNamesReserved()
	}
	return l
}

// Run rebuilds routes until ctx ends. It continues after the quarantine, because datanodes may
// return at any time.
func (l *Loop) Run(ctx context.Context) {
	if state.RestoredAt(l.View()) == 0 {
		return
	}
	for pause := period; control.Pause(ctx, pause); {
		began := time.Now()
		changed, err := l.step(ctx, func(metasrv.TableID) bool { return false })
		if err == nil && !l.renamedKnown.Swap(true) {
			if err = l.findRenamed(l.View()); err != nil {
				l.renamedKnown.Store(false)
			}
		}
		if err != nil && ctx.Err() == nil {
			l.Log.Error("the restored tables could not be compared with the datanodes", "error", err)
		}
		if pause = period; !changed {
			pause = max(period, idlePauseFactor*time.Since(began))
		}
		if due := l.Tracker.ReportsDue(); began.Before(due) {
			pause = min(pause, time.Until(due)) // no round changes anything earlier
		}
	}
}

// AwaitNames waits until the tables that running datanodes have and the backup lacks are adopted.
// Until then, a new table could take the name or the id of such a table.
func (l *Loop) AwaitNames(ctx context.Context) error {
	if l.areNamesReserved() {
		return nil
	}
	if deadline, ok := ctx.Deadline(); ok {
		// The caller must get the refusal in time. Otherwise it can't know the outcome.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	select {
	case <-l.namesReserved:
		return nil
	case <-l.Context().Done():
		return context.Cause(l.Context())
	case <-ctx.Done():
		return metasrv.ErrNotReady.With("tables can be created in a few seconds, when the datanodes have reported to the restored cluster")
	}
}

func (l *Loop) areNamesReserved() bool {
	select {
	case <-l.namesReserved:
		return true
	default:
		return false
	}
}

// Orphaned returns the number of tables whose replicas are kept, although they can't be adopted.
func (l *Loop) Orphaned() uint64 { return l.orphaned.Load() }

// step makes one round. accepts says for which tables an operator has accepted the loss of rows.
// step reports whether anything has changed, or is about to.
func (l *Loop) step(ctx context.Context, accepts func(metasrv.TableID) bool) (busy bool, err error) {
	select {
	case l.roundSlot <- struct{}{}:
		defer func() { <-l.roundSlot }()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	now, listed, waits := time.Now(), l.Tracker.Listings(), false
	var nodes *storagepb.RestoreTables
	l.Node.Glance(func(v state.View) {
		nodes, waits = changedNodes(v, listed), router.AnyWaiting(v) || router.AnyUnverified(v)
	})
	var findings map[metasrv.TableID]*finding
	var s *scan
	if waits || !l.areNamesReserved() || slices.ContainsFunc(slices.Collect(maps.Values(listed)), func(n heartbeat.Listing) bool { return n.Kept }) {
		if s, findings, err = l.scan(ctx, l.View(), now); err != nil {
			return false, err
		}
	}
	l.Tracker.KeepDescriptions(func(id metasrv.TableID) bool { return findings[id] != nil })
	orphans, adopting := uint64(0), s != nil && s.awaitsInventory
	for _, f := range findings {
		for _, node := range f.nodesToAsk {
			l.Tracker.AskDescription(node, f.id, f.unknown)
		}
		if f.state == orphaned {
			orphans++
		}
		busy, adopting = busy || len(f.nodesToAsk) > 0, adopting || f.unknown && f.state == waiting
	}
	l.orphaned.Store(orphans)
	if _, err := l.execute(ctx, []*storagepb.RestoreTables{nodes}); err != nil {
		return false, err
	}
	due := l.Tracker.ReportsDue()
	if now.Before(due) {
		return busy, nil
	}
	if !adopting || now.After(due.Add(l.Tracker.Config().DownAfter)) {
		defer l.markNamesReserved()
	}
	if s == nil {
		return false, nil
	}
	changed, err := l.execute(ctx, s.commands(findings, accepts))
	return busy || changed, err
}

// changedNodes returns the command that records which datanodes have orphaned replicas. So the next
// metasrv leader knows that even for silent nodes.
//
// A node with a full disk may list no replicas without reporting an error. So an empty list is
// trusted only from a new node, which has no record yet.
func changedNodes(v state.View, listed map[metasrv.NodeID]heartbeat.Listing) *storagepb.RestoreTables {
	cmd := &storagepb.RestoreTables{}
	for _, id := range slices.Sorted(maps.Keys(listed)) {
		switch restored, err := router.RestoredNode(v, id); {
		case err != nil, restored != nil && (listed[id].Empty || listed[id].Kept == restored.MayHaveOrphans):
		case listed[id].Kept:
			cmd.OrphanNodes = append(cmd.OrphanNodes, uint64(id))
		default:
			if record, err := heartbeat.Node(v, id); err == nil && heartbeat.RoleOf(record) == metasrvpb.NodeRole_NODE_ROLE_DATANODE {
				cmd.KnownNodes = append(cmd.KnownNodes, uint64(id))
			}
		}
	}
	return cmd
}

// scan inspects all tables that wait, or that the state lacks.
func (l *Loop) scan(ctx context.Context, view state.View, now time.Time) (*scan, map[metasrv.TableID]*finding, error) {
	s, err := newScan(view, l.Tracker, now)
	if err != nil {
		return nil, nil, err
	}
	findings := make(map[metasrv.TableID]*finding, len(s.holders))
	for id := range s.holders {
		f, err := s.inspect(id)
		if err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return nil, nil, err
		}
		if f != nil {
			findings[id] = f
		}
	}
	return s, findings, nil
}

// commands returns the commands for the findings. Later tables are adopted first, so that the
// latest table with a name gets that name.
func (s *scan) commands(findings map[metasrv.TableID]*finding, accepts func(metasrv.TableID) bool) []*storagepb.RestoreTables {
	last, size := &storagepb.RestoreTables{}, 0
	commands := []*storagepb.RestoreTables{last}
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(findings))) {
		f := findings[id]
		if f.unknown && id >= catalog.NextTableID(s.view) && s.isPlausible(id) {
			commands[0].MaxTableId = max(commands[0].MaxTableId, uint64(id))
		}
		change := f.change
		if f.forced != nil && len(f.nodesToAsk) == 0 && accepts(id) {
			change = f.forced
		}
		if change == nil {
			continue
		}
		if size > maxCommandBytes {
			last, size = &storagepb.RestoreTables{}, 0
			commands = append(commands, last)
		}
		if old := s.freeName(findings, f); old != nil {
			last.Tables = append(last.Tables, old)
		}
		last.Tables, size = append(last.Tables, change), size+proto.Size(change)
	}
	return commands
}

// freeName returns the change that frees the name of a newly adopted table, or nil. It sets aside
// an older table with that name if no datanode reports it, because that table was dropped after the
// backup.
func (s *scan) freeName(findings map[metasrv.TableID]*finding, f *finding) *storagepb.RestoreTable {
	if f.change.GetDefinition() == nil {
		return nil
	}
	id, _, taken := catalog.NamedTable(s.view, catalog.NameOf(f.name))
	if old := findings[id]; taken && old != nil && id < f.id && len(s.holders[id]) == 0 {
		return old.action(storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE)
	}
	return nil
}

// execute proposes commands, and reports whether they have changed a table.
func (l *Loop) execute(ctx context.Context, commands []*storagepb.RestoreTables) (changed bool, err error) {
	for _, cmd := range commands {
		if proto.Size(cmd) == 0 {
			continue
		}
		out, err := l.Node.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, Payload: cmd, PlannedTerm: l.Number})
		result := &storagepb.RestoreTablesResult{}
		if err == nil {
			err = out.Decode(result)
		}
		if err != nil {
			return changed, err
		}
		if result.Changed > 0 {
			changed = true
			l.renamedKnown.Store(false)
			l.Log.Info("restored tables were brought up to date with the datanodes", "tables", result.Changed)
		}
	}
	return changed, nil
}

// AcceptDataLoss stops waiting for replicas that have not been reported, and gives up the replicas
// of tables that can't be adopted. It does so for the given tables, or for all tables and groups if
// there are none. It first waits for the reports of all running datanodes.
func (l *Loop) AcceptDataLoss(ctx context.Context, tables []metasrv.TableID) error {
	if state.RestoredAt(l.View()) == 0 {
		return nil
	}
	if end := l.Tracker.PredecessorsEnd(); end.After(l.Tracker.ReportsDue()) && time.Now().Before(end) {
		return metasrv.ErrReplicaLeads.With("a silent datanode may write under a lease from before the restore for another %s: try again then",
			time.Until(end).Round(time.Second))
	}
	if !control.Pause(ctx, time.Until(l.Tracker.ReportsDue())) {
		return context.Cause(ctx)
	}
	// In a large cluster, the rounds take longer than a caller waits. They must not start over with
	// each retry.
	ctx, cancel := context.WithTimeout(l.Context(), acceptTimeout)
	defer cancel()
	// Each round may bring more evidence. The loss is accepted when there is no more.
	for _, accepts := range []func(metasrv.TableID) bool{
		func(metasrv.TableID) bool { return false },
		func(id metasrv.TableID) bool { return len(tables) == 0 || slices.Contains(tables, id) },
	} {
		for {
			busy, err := l.step(ctx, accepts)
			if err != nil {
				return err
			}
			if !busy {
				break
			}
			if !control.Pause(ctx, period) {
				return context.Cause(ctx)
			}
		}
	}
	if len(tables) > 0 {
		return nil
	}
	return l.eachGroup(l.View(), true, func(g *storagepb.GroupRecord, plan heartbeat.GroupPlan) error {
		if plan.Elect == 0 {
			return nil
		}
		return l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, plan.Command(g))
	})
}

// eachGroup calls f with the plan for each group that waits after a restore.
func (l *Loop) eachGroup(view state.View, acceptLoss bool, f func(*storagepb.GroupRecord, heartbeat.GroupPlan) error) error {
	for g, err := range heartbeat.Groups(view) {
		if err != nil {
			return err
		}
		if !g.Restored {
			continue
		}
		seen, err := l.Tracker.GroupView(view, g, time.Now())
		if err != nil {
			return err
		}
		seen.AcceptLoss = acceptLoss
		if err := f(g, seen.Plan(l.Tracker.Config())); err != nil {
			return err
		}
	}
	return nil
}
