package events

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Cursor returns how far the log has come. It is zero in a new, upgraded or restored cluster.
func Cursor(v state.View) (*storagepb.EventCursor, error) {
	value, _ := v.Get(cursorKey)
	cursor := &storagepb.EventCursor{}
	return cursor, decode(cursorKey, value, cursor)
}

// Conditions returns the stored conditions by their keys.
func Conditions(v state.View) (map[string]*storagepb.EventCondition, error) {
	all := map[string]*storagepb.EventCondition{}
	for key, value := range v.Ascend(conditionPrefix, conditionPrefixEnd) {
		c := &storagepb.EventCondition{}
		if err := decode(key, value, c); err != nil {
			return nil, err
		}
		all[c.Key] = c
	}
	return all, nil
}

// LastID returns the highest id that has been used or skipped, or 0.
func LastID(v state.View) uint64 { return state.PeekSequence(v, sequenceKey, firstID) - 1 }

func decode(key string, value []byte, into proto.Message) error {
	if err := state.Decode(value, into); err != nil {
		return fmt.Errorf("record %s: %w", key, err)
	}
	return nil
}
