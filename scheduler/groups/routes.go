package groups

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

// SyncRegionLeaders updates the routes so that each group's writer leads the group's regions. It
// runs until ctx is cancelled.
func SyncRegionLeaders(ctx context.Context, t *control.Term) {
	f := &routeSyncer{Term: t}
	for ctx.Err() == nil {
		err := f.readChanges(ctx)
		if err == nil {
			err = f.syncLeaders(ctx)
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		t.Log.Error("routes could not be brought to the writers of groups", "error", err)
		control.Pause(ctx, control.RetryPause)
	}
}

// routeSyncer tracks the tables hosted on datanode groups, and keeps their region leaders on the
// groups' writers.
type routeSyncer struct {
	*control.Term

	// revision is the last revision reflected in tables. It is 0 before the first scan.
	revision uint64
	tables   map[metasrv.TableID]struct{}
	// dirtyTables is the set of tables whose region leaders may differ from their groups' writers.
	dirtyTables map[metasrv.TableID]struct{}
}

// readChanges applies the next state changes to f.tables and f.dirtyTables. It blocks until there
// is a change, unless f.dirtyTables is non-empty.
func (f *routeSyncer) readChanges(ctx context.Context) error {
	if f.tables == nil {
		return f.scanRoutes()
	}
	if len(f.dirtyTables) > 0 {
		return nil
	}
	revisions, err := f.Node.Read(ctx, f.revision+1)
	if errors.Is(err, metasrv.ErrCompacted) {
		return f.scanRoutes()
	}
	if err != nil {
		return err
	}
	var anyGroup bool
	f.Node.Glance(func(v state.View) { anyGroup = heartbeat.AnyGroup(v) })
	currentView := sync.OnceValue(f.View)
	for _, r := range revisions {
		if rescan, err := f.applyChanges(currentView, anyGroup, r.Changes); err != nil || rescan {
			f.tables = nil
			return err
		}
		f.revision = r.Number
	}
	return nil
}

// scanRoutes rebuilds f.tables from all routes. It skips the scan if no group exists.
func (f *routeSyncer) scanRoutes() error {
	view := f.View()
	f.tables, f.dirtyTables = make(map[metasrv.TableID]struct{}), make(map[metasrv.TableID]struct{})
	f.revision = view.Revision()
	if !heartbeat.AnyGroup(view) {
		return nil
	}
	grouped := newGroupMembershipCheck(func() state.View { return view })
	return router.EachTablePlacement(view, func(table metasrv.TableID, nodes []metasrv.NodeID) {
		if slices.ContainsFunc(nodes, grouped) {
			f.tables[table], f.dirtyTables[table] = struct{}{}, struct{}{}
		}
	})
}

// newGroupMembershipCheck returns a function that reports whether a node is in a group. The
// function looks up each node only once.
func newGroupMembershipCheck(currentView func() state.View) func(metasrv.NodeID) bool {
	known := make(map[metasrv.NodeID]bool)
	return func(id metasrv.NodeID) bool {
		in, ok := known[id]
		if !ok {
			in = heartbeat.RegistrationIn(heartbeat.EncodedNode(currentView(), id)).Group != ""
			known[id] = in
		}
		return in
	}
}

// applyChanges updates the tracked tables for the changes of one revision. It returns true if a
// node joined or left a group, which requires a rescan of all routes. Table changes are ignored
// while no group exists, because the first node to join a group triggers a rescan.
func (f *routeSyncer) applyChanges(currentView func() state.View, anyGroup bool, changes []state.Change) (rescan bool, err error) {
	for i := range changes {
		if strings.HasPrefix(changes[i].Key, heartbeat.GroupPrefix) {
			for table := range f.tables {
				f.dirtyTables[table] = struct{}{}
			}
		}
		before, after, ok, err := heartbeat.DecodeNodeChange(&changes[i])
		if err != nil || ok && before.GetInfo().GetGroup() != after.GetInfo().GetGroup() {
			return true, err
		}
	}
	if !anyGroup {
		return false, nil
	}
	grouped := newGroupMembershipCheck(currentView)
	return false, router.EachChangedTable(currentView, changes, func(table metasrv.TableID, nodes []metasrv.NodeID) {
		if slices.ContainsFunc(nodes, grouped) {
			f.tables[table], f.dirtyTables[table] = struct{}{}, struct{}{}
		} else {
			delete(f.tables, table)
		}
	})
}

// syncLeaders moves the region leaders of the tables in f.dirtyTables to their groups' writers.
func (f *routeSyncer) syncLeaders(ctx context.Context) error {
	if len(f.dirtyTables) == 0 {
		return nil
	}
	view := f.View()
	cmd := &storagepb.ChangeRegions{}
	for table := range f.dirtyTables {
		changes, err := router.PlanLeaderMovesToWriter(view, heartbeat.Registration, table)
		if err != nil {
			return err
		}
		for len(changes) > 0 {
			n := min(len(changes), router.MaxRegionChanges-len(cmd.Changes))
			cmd.Changes, changes = append(cmd.Changes, changes[:n]...), changes[n:]
			if len(cmd.Changes) == router.MaxRegionChanges {
				if err := f.changeRegions(ctx, cmd); err != nil {
					return err
				}
			}
		}
	}
	if len(cmd.Changes) > 0 {
		if err := f.changeRegions(ctx, cmd); err != nil {
			return err
		}
	}
	// Rejected changes need no retry here. A rejection is caused by a concurrent region change, and
	// that change marks the table dirty again.
	clear(f.dirtyTables)
	return nil
}

// changeRegions proposes cmd, and resets it for reuse.
func (f *routeSyncer) changeRegions(ctx context.Context, cmd *storagepb.ChangeRegions) error {
	err := f.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, cmd)
	if err != nil {
		return err
	}
	f.Log.Info("regions are led by the writers of their groups", "regions", len(cmd.Changes))
	proto.Reset(cmd)
	return nil
}
