package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// minRoundDelay is the minimum delay between reconciliation rounds. After a round that changes
	// nothing, the delay is at least idlePauseFactor times the round's duration.
	minRoundDelay   = 200 * time.Millisecond
	idlePauseFactor = 10
	// acceptDataLossTimeout is how long AcceptDataLoss may take.
	acceptDataLossTimeout = 5 * time.Minute
	// maxCommandBytes is the size above which table changes are split into another RestoreTables
	// command.
	maxCommandBytes = 256 << 10
)

// Loop reconciles the restored routes with the datanodes' reports during one leader term.
type Loop struct {
	*control.Term
	// roundLock is a cancellable mutex that serialises reconciliation rounds.
	roundLock chan struct{}
	// namesReserved is closed once all tables found on running datanodes are in the catalog, so
	// that new tables can't take their names.
	namesReserved     chan struct{}
	markNamesReserved func()
	orphanedTables    atomic.Uint64
	unlistedStores    atomic.Pointer[[]string]
	// renamedTables caches the ids of the tables that were adopted under a different name.
	// renamedCacheValid reports whether the cache is current.
	renamedTables     atomic.Pointer[[]metasrv.TableID]
	renamedCacheValid atomic.Bool
	listings          storeListings
}

// New returns the restore reconciliation loop for term t.
func New(t *control.Term) *Loop {
	l := &Loop{Term: t, roundLock: make(chan struct{}, 1), namesReserved: make(chan struct{})}
	l.listings.byStore = map[metasrv.StoreID]storeListing{}
	l.markNamesReserved = sync.OnceFunc(func() { close(l.namesReserved) })
	if view := t.View(); state.RestoredAt(view) == 0 || !control.Quarantined(view) {
		l.markNamesReserved()
	}
	return l
}

// Run reconciles the restored routes with the datanodes until ctx is cancelled. It keeps running
// after the quarantine ends, because a missing datanode may reconnect at any time.
func (l *Loop) Run(ctx context.Context) {
	if state.RestoredAt(l.View()) == 0 {
		return
	}
	for pause := minRoundDelay; control.Pause(ctx, pause); {
		began := time.Now()
		changed, err := l.reconcileOnce(ctx, nil)
		if err == nil && !l.renamedCacheValid.Swap(true) {
			if err = l.refreshRenamedTables(l.View()); err != nil {
				l.renamedCacheValid.Store(false)
			}
		}
		if err != nil && ctx.Err() == nil {
			l.Log.Error("the restored tables could not be compared with the datanodes", "error", err)
		}
		if pause = minRoundDelay; !changed {
			pause = max(minRoundDelay, idlePauseFactor*time.Since(began))
		}
		if due := l.Tracker.FirstReportDeadline(); began.Before(due) {
			pause = min(pause, time.Until(due)) // wake at the report deadline, when changes become possible
		}
	}
}

// AwaitTableAdoption blocks until the tables created after the backup have been adopted from the
// running datanodes. Call it before creating a table, which could otherwise reuse one of their
// names or ids.
func (l *Loop) AwaitTableAdoption(ctx context.Context) error {
	if l.areTableNamesReserved() {
		return nil
	}
	if deadline, ok := ctx.Deadline(); ok {
		// Wait only half the remaining time, so that the client receives a definite error and not
		// an ambiguous timeout.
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
		return metasrv.ErrNotReady.With("tables can be created or dropped when the datanodes have reported to the restored cluster, and their old leases have ended: "+
			"try again in %s", max(time.Second, time.Until(l.shortLeasesEnd()).Round(time.Second)))
	}
}

func (l *Loop) areTableNamesReserved() bool {
	select {
	case <-l.namesReserved:
		return true
	default:
		return false
	}
}

// OrphanedTableCount returns the number of tables that have replicas on datanodes but can't be
// added to the restored catalog.
func (l *Loop) OrphanedTableCount() uint64 { return l.orphanedTables.Load() }

// UnlistedStores says for each shared store that may have further tables what it waits for.
func (l *Loop) UnlistedStores() []string { return *cmp.Or(l.unlistedStores.Load(), new([]string)) }

// reconcileOnce runs one reconciliation round, and reports whether anything has changed or is about
// to. loss is nil unless an operator has accepted data loss.
func (l *Loop) reconcileOnce(ctx context.Context, loss *acceptedLoss) (busy bool, err error) {
	select {
	case l.roundLock <- struct{}{}:
		defer func() { <-l.roundLock }()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	now, listed, waits := time.Now(), l.Tracker.InventorySummaries(), false
	var nodes *storagepb.RestoreTables
	l.Node.Glance(func(v state.View) {
		nodes = newRecordOrphansCommand(v, listed)
		waits = router.HasUnreconciledTables(v) || router.HasUnverifiedTables(v) || len(uncomparedStores(v, slices.Collect(maps.Keys(listed)))) > 0
	})
	var findings map[metasrv.TableID]*tableInspection
	var s *inventoryScan
	if waits || !l.areTableNamesReserved() || slices.ContainsFunc(slices.Collect(maps.Values(listed)), func(n heartbeat.InventorySummary) bool { return n.Kept || n.NewerSchema }) {
		if s, findings, err = l.inspectTables(ctx, l.View(), now); err != nil {
			return false, err
		}
		nodes.KnownNodes = append(nodes.KnownNodes, s.comparedNodes...)
	}
	l.Tracker.KeepDescriptions(func(id metasrv.TableID) bool { return findings[id] != nil })
	orphans, adopting := uint64(0), s != nil && s.awaitsInventory
	for _, f := range findings {
		for _, node := range f.nodesToAsk {
			l.Tracker.RequestTableDescription(node, f.id, f.missingFromState)
		}
		if f.state == stateOrphaned {
			orphans++
		}
		busy, adopting = busy || len(f.nodesToAsk) > 0, adopting || f.awaitsSchema || f.missingFromState && f.state == stateWaiting
	}
	l.orphanedTables.Store(orphans)
	l.unlistedStores.Store(new(cmp.Or(s, &inventoryScan{}).unlistedStores))
	if _, err := l.proposeAll(ctx, []*storagepb.RestoreTables{nodes}); err != nil {
		return false, err
	}
	due := l.Tracker.FirstReportDeadline()
	if now.Before(due) {
		return busy, nil
	}
	if !adopting || now.After(l.shortLeasesEnd().Add(l.Tracker.Config().DownAfter)) {
		defer l.markNamesReserved()
	}
	if s == nil {
		return false, nil
	}
	if loss != nil && s.awaitsLiveNode && now.Before(loss.liveNodesDeadline) {
		busy, loss = true, nil
	}
	changed, err := l.proposeAll(ctx, s.buildCommands(findings, loss))
	return busy || changed, err
}

// newRecordOrphansCommand returns the command that records which datanodes have orphaned replicas.
// Storing this in the state lets the next metasrv leader identify these nodes even while they are
// down.
//
// An empty replica list never overwrites an existing record, because a node with a full disk may
// list no replicas without reporting an error.
func newRecordOrphansCommand(v state.View, listed map[metasrv.NodeID]heartbeat.InventorySummary) *storagepb.RestoreTables {
	cmd := &storagepb.RestoreTables{}
	for _, id := range slices.Sorted(maps.Keys(listed)) {
		switch restored, err := router.RestoredNode(v, id); {
		case err != nil, storeOf(v, id) != 0, restored != nil && (listed[id].Empty || listed[id].Kept == router.MayHaveOrphans(v, id)):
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

// inspectTables inspects each table that awaits reconciliation, or that datanodes report but the
// state lacks.
func (l *Loop) inspectTables(ctx context.Context, view state.View, now time.Time) (*inventoryScan, map[metasrv.TableID]*tableInspection, error) {
	s, err := newInventoryScan(view, l.Tracker, now)
	if err != nil {
		return nil, nil, err
	}
	findings := make(map[metasrv.TableID]*tableInspection, len(s.nodesByTable))
	for id := range s.nodesByTable {
		f, err := s.inspectTable(id)
		if err == nil {
			f, err = s.inspectSchema(id, f)
		}
		if err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return nil, nil, err
		}
		if f != nil {
			s.adoptStoredConfigs(f)
			findings[id] = f
		}
	}
	return s, findings, l.inspectSharedTables(ctx, s, findings, now)
}

// buildCommands batches the changes in findings into RestoreTables commands. Higher table ids come
// first, so that the newest table wins a name conflict.
func (s *inventoryScan) buildCommands(findings map[metasrv.TableID]*tableInspection, loss *acceptedLoss) []*storagepb.RestoreTables {
	last, size := &storagepb.RestoreTables{}, 0
	commands := []*storagepb.RestoreTables{last}
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(findings))) {
		f := findings[id]
		if f.missingFromState && id >= catalog.NextTableID(s.view) && s.isPlausibleTableID(id) {
			commands[0].MaxTableId = max(commands[0].MaxTableId, uint64(id))
		}
		change := f.change
		if f.forcedChange != nil && len(f.nodesToAsk) == 0 && loss.covers(id) {
			change = f.forcedChange
		}
		if change == nil {
			continue
		}
		if size > maxCommandBytes {
			last, size = &storagepb.RestoreTables{}, 0
			commands = append(commands, last)
		}
		if old := s.resolveNameConflict(findings, f); old != nil {
			last.Tables = append(last.Tables, old)
		}
		last.Tables, size = append(last.Tables, change), size+proto.Size(change)
	}
	return commands
}

// resolveNameConflict handles an older table with the same name as the table being adopted in f. If
// no datanode reports the older table, it was dropped after the backup, and the returned change
// sets it aside. Otherwise the result is nil.
func (s *inventoryScan) resolveNameConflict(findings map[metasrv.TableID]*tableInspection, f *tableInspection) *storagepb.RestoreTable {
	if d := f.change.GetDefinition(); d == nil || d.State == metasrvpb.TableState_TABLE_STATE_RETAINED {
		return nil
	}
	id, _, taken := catalog.NamedTable(s.view, catalog.NameOf(f.name))
	if old := findings[id]; taken && old != nil && (id < f.id || f.awaitsSchema) && len(s.nodesByTable[id]) == 0 {
		return old.newChange(storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE)
	}
	return nil
}

// proposeAll proposes commands, and reports whether they have changed a table.
func (l *Loop) proposeAll(ctx context.Context, commands []*storagepb.RestoreTables) (changed bool, err error) {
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
			l.renamedCacheValid.Store(false)
			l.Log.Info("restored tables were brought up to date with the datanodes", "tables", result.Changed)
		}
	}
	return changed, nil
}

// shortLeasesEnd returns when the running datanodes have reported, and the leases from before the
// restore have expired. It doesn't wait for leases that are much longer than an extended lease can
// be.
func (l *Loop) shortLeasesEnd() time.Time {
	due := l.Tracker.FirstReportDeadline()
	// A report is final only if it was collected after the expiry.
	reported := l.Tracker.InheritedLeaseExpiry().Add(2 * l.Tracker.Config().Interval)
	if wait := reported.Sub(due); wait > 0 && wait <= 2*config.MaxExtendedLease(config.MaxLease) {
		return reported
	}
	return due
}

// forEachRestoredGroup calls f with the writer election plan of each datanode group that awaits
// reconciliation after a restore.
func (l *Loop) forEachRestoredGroup(view state.View, acceptLoss bool, f func(*storagepb.GroupRecord, heartbeat.GroupPlan) error) error {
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
