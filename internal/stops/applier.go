// Package stops keeps the reservations of planned stops, so that two automations can't both be told
// that their stop is safe.
package stops

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// MinVersion is the command version that introduced the commands of this package.
const MinVersion = 5

// NewApplier returns the applier of RESERVE_STOPS and RELEASE_STOPS.
func NewApplier() state.Applier {
	return state.NewApplier(
		state.On(storagepb.CommandKind_COMMAND_KIND_RESERVE_STOPS, reserve).Since(MinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_RELEASE_STOPS, release).Since(MinVersion),
	)
}

func reserve(tx state.Tx, cmd *storagepb.StopReservations) (*storagepb.StopReservations, error) {
	if Current(tx, tx.Now()).Version != cmd.Version {
		return nil, metasrv.ErrStopsChanged.With("another stop was reserved or released meanwhile")
	}
	put(tx, cmd)
	return cmd, nil
}

func release(tx state.Tx, cmd *storagepb.ReleaseStops) (*storagepb.ReleaseStopsResult, error) {
	record := Current(tx, tx.Now())
	before := len(record.Stops)
	record.Stops = slices.DeleteFunc(record.Stops, func(s *storagepb.StopRecord) bool {
		return Names(cmd, s) && (cmd.Holder == "" || cmd.Holder == s.Holder)
	})
	if len(record.Stops) < before {
		put(tx, record)
	}
	return &storagepb.ReleaseStopsResult{Released: uint32(before - len(record.Stops))}, nil
}

func put(tx state.Tx, record *storagepb.StopReservations) {
	record.Version++
	tx.Put(recordKey, state.Encode(record))
}

// RestoreHook deletes the reservations of a backup.
func RestoreHook(tx state.Tx) error {
	tx.Delete(recordKey)
	return nil
}
