// Package events stores the event log in the replicated state, and searches it. Package
// server/internal/recorder decides what an event is. See DESIGN.md.
package events

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/backuplog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// MinVersion is the command version that introduced the event log.
	MinVersion = 5
	// MaxClassBytes is the size of the latest events that are kept of each class.
	MaxClassBytes = 1 << 20
)

// NewApplier returns the applier of RECORD_EVENTS.
func NewApplier() state.Applier {
	record := state.On(storagepb.CommandKind_COMMAND_KIND_RECORD_EVENTS, recordEvents).Since(MinVersion)
	return state.NewApplier(state.WithRequiredVersion(record, minVersionFor))
}

// minVersionFor returns the command version that the classes of the events in cmd require.
func minVersionFor(cmd *storagepb.RecordEvents) uint32 {
	isBackup := func(r *storagepb.EventRecord) bool { return r.GetClass() == storagepb.EventClass_EVENT_CLASS_BACKUP }
	beganAsBackup := func(c *storagepb.EventCondition) bool { return isBackup(c.GetBegan()) }
	if slices.ContainsFunc(cmd.GetEvents(), isBackup) || slices.ContainsFunc(cmd.GetConditions(), beganAsBackup) {
		return backuplog.MinVersion
	}
	return MinVersion
}

func recordEvents(tx state.Tx, cmd *storagepb.RecordEvents) (*emptypb.Empty, error) {
	stored, err := Cursor(tx)
	if err != nil {
		return nil, metasrv.ErrInternal.With("%v", err)
	}
	if cmd.GetCursor().GetBatch() <= stored.Batch {
		return &emptypb.Empty{}, nil
	}
	tx.Put(cursorKey, state.Encode(cmd.Cursor))
	for i, r := range cmd.Events {
		if r.Event == nil {
			return nil, metasrv.InvalidArgument(fmt.Sprintf("events[%d].event", i), "is missing")
		}
		r.Event.Id = state.NextSequence(tx, sequenceKey, firstID)
		tx.Put(eventKey(r.Event.Id), state.Encode(r))
	}
	for _, c := range cmd.Conditions {
		if c.Value == "" {
			tx.Delete(conditionPrefix + c.Key)
		} else {
			tx.Put(conditionPrefix+c.Key, state.Encode(c))
		}
	}
	evictOldest(tx)
	return &emptypb.Empty{}, nil
}

// evictOldest deletes the events that exceed the size limit of their class.
func evictOldest(tx state.Tx) {
	const classField = 2
	var evicted []string
	sizes := map[uint64]int{}
	for key, value := range tx.Ascend(eventPrefix, eventPrefixEnd) {
		class, _ := state.Field(value, classField)
		if sizes[class] += len(key) + len(value); sizes[class] > MaxClassBytes {
			evicted = append(evicted, key)
		}
	}
	for _, key := range evicted {
		tx.Delete(key)
	}
}

// RestoreHook keeps the events of a restored state, and forgets its conditions, which may have
// ended since. Later events get ids that the lost events have not used.
func RestoreHook(tx state.Tx) error {
	if tx.ClusterVersion() < MinVersion {
		return nil
	}
	for key := range tx.Ascend(conditionPrefix, conditionPrefixEnd) {
		tx.Delete(key)
	}
	tx.Delete(cursorKey)
	state.IDRate.AdvanceAfterRestore(tx, sequenceKey, firstID)
	return nil
}
