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

// Follow makes the writers of groups the leaders of their regions, until ctx ends.
func Follow(ctx context.Context, t *control.Term) {
	f := &writerFollower{Term: t}
	for ctx.Err() == nil {
		err := f.advance(ctx)
		if err == nil {
			err = f.lead(ctx)
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		t.Log.Error("routes could not be brought to the writers of groups", "error", err)
		control.Pause(ctx, control.RetryPause)
	}
}

// writerFollower tracks the tables with replicas on nodes of groups.
type writerFollower struct {
	*control.Term

	// revision is the revision up to which tables is complete. It is 0 before the first count.
	revision uint64
	tables   map[metasrv.TableID]struct{}
	// due has the tables whose region leaders must be compared with the writers.
	due map[metasrv.TableID]struct{}
}

// advance applies the changes of the state to tables. It waits for a change, unless due has tables.
func (f *writerFollower) advance(ctx context.Context) error {
	if f.tables == nil {
		return f.count()
	}
	if len(f.due) > 0 {
		return nil
	}
	revisions, err := f.Node.Read(ctx, f.revision+1)
	if errors.Is(err, metasrv.ErrCompacted) {
		return f.count()
	}
	if err != nil {
		return err
	}
	var anyGroup bool
	f.Node.Glance(func(v state.View) { anyGroup = heartbeat.AnyGroup(v) })
	present := sync.OnceValue(f.View)
	for _, r := range revisions {
		if anew, err := f.change(present, anyGroup, r.Changes); err != nil || anew {
			f.tables = nil
			return err
		}
		f.revision = r.Number
	}
	return nil
}

// count finds the tables again from all routes. If there are no groups, no table is on a group.
func (f *writerFollower) count() error {
	view := f.View()
	f.tables, f.due = make(map[metasrv.TableID]struct{}), make(map[metasrv.TableID]struct{})
	f.revision = view.Revision()
	if !heartbeat.AnyGroup(view) {
		return nil
	}
	grouped := groupedIn(func() state.View { return view })
	return router.Placed(view, func(table metasrv.TableID, nodes []metasrv.NodeID) {
		if slices.ContainsFunc(nodes, grouped) {
			f.tables[table], f.due[table] = struct{}{}, struct{}{}
		}
	})
}

// groupedIn returns a function that reports whether a node is in a group. The function looks up
// each node only once.
func groupedIn(present func() state.View) func(metasrv.NodeID) bool {
	known := make(map[metasrv.NodeID]bool)
	return func(id metasrv.NodeID) bool {
		in, ok := known[id]
		if !ok {
			in = heartbeat.RegistrationIn(heartbeat.Value(present(), id)).Group != ""
			known[id] = in
		}
		return in
	}
}

// change applies the changes of one revision. It returns true if all routes must be counted again.
// This happens when a node of a group registers or is removed. So tables can be ignored until there
// is a group.
func (f *writerFollower) change(present func() state.View, anyGroup bool, changes []state.Change) (anew bool, err error) {
	for i := range changes {
		if strings.HasPrefix(changes[i].Key, heartbeat.GroupPrefix) {
			for table := range f.tables {
				f.due[table] = struct{}{}
			}
		}
		before, after, ok, err := heartbeat.Changed(&changes[i])
		if err != nil || ok && before.GetInfo().GetGroup() != after.GetInfo().GetGroup() {
			return true, err
		}
	}
	if !anyGroup {
		return false, nil
	}
	grouped := groupedIn(present)
	return false, router.Concerned(present, changes, func(table metasrv.TableID, nodes []metasrv.NodeID) {
		if slices.ContainsFunc(nodes, grouped) {
			f.tables[table], f.due[table] = struct{}{}, struct{}{}
		} else {
			delete(f.tables, table)
		}
	})
}

// lead makes the writers lead the regions of the tables in due.
func (f *writerFollower) lead(ctx context.Context) error {
	if len(f.due) == 0 {
		return nil
	}
	view := f.View()
	cmd := &storagepb.ChangeRegions{}
	for table := range f.due {
		changes, err := router.WriterChanges(view, heartbeat.Registration, table)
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
	// A change is refused if its region has changed in the meantime. That change adds the table to
	// due again.
	clear(f.due)
	return nil
}

// changeRegions executes the collected changes, and empties the command.
func (f *writerFollower) changeRegions(ctx context.Context, cmd *storagepb.ChangeRegions) error {
	err := f.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, cmd)
	if err != nil {
		return err
	}
	f.Log.Info("regions are led by the writers of their groups", "regions", len(cmd.Changes))
	proto.Reset(cmd)
	return nil
}
