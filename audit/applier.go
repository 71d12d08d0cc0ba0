package audit

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// MinCommandVersion is the command version that introduced audited calls.
	MinCommandVersion = 3
	// MaxOperatorCalls is the maximum number of stored calls by admins, operators and anonymous
	// callers.
	MaxOperatorCalls = 10_000
	// MaxNodeCalls is the maximum number of stored calls by frontends and datanodes.
	MaxNodeCalls = 10_000
	// MaxDeniedCalls is the maximum number of stored calls that access control denied.
	MaxDeniedCalls = 1_000
	// MaxBytes is the maximum size of a call, in bytes.
	MaxBytes = 2 << 10
)

// Outcomes of calls that access control denied. ClassOf uses these strings to choose a call's key
// range in the replicated state, so they must never change.
const (
	unauthenticated  = "UNAUTHENTICATED"
	permissionDenied = "PERMISSION_DENIED"
)

// NewApplier returns the state machine handler for RECORD_CALLS, the command that stores audited
// calls.
func NewApplier() state.Applier {
	return state.NewApplier(state.On(storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS, recordCalls).Since(MinCommandVersion))
}

// recordCalls stores the audited calls in cmd. It skips calls that an earlier attempt has already
// stored.
func recordCalls(tx state.Tx, cmd *storagepb.RecordCalls) (*storagepb.RecordCallsResult, error) {
	if n := len(cmd.Member); n == 0 || n > metasrv.MaxNameLength {
		return nil, metasrv.InvalidArgument("member", "has %d bytes, but must have 1 to %d", n, metasrv.MaxNameLength)
	}
	for i, c := range cmd.Calls {
		if size := proto.Size(c); size > MaxBytes {
			return nil, metasrv.InvalidArgument(fmt.Sprintf("calls[%d]", i), "has %d bytes, but can have at most %d", size, MaxBytes)
		}
	}
	source, key := &storagepb.AuditSource{}, sourcePrefix+cmd.Member
	if value, ok := tx.Get(key); ok {
		if err := state.Decode(value, source); err != nil {
			return nil, metasrv.ErrInternal.With("%s: %v", key, err)
		}
	}
	if source.Run != cmd.Run {
		source = &storagepb.AuditSource{Run: cmd.Run}
	}
	before := source.Last
	for i, c := range cmd.Calls {
		if number := cmd.First + uint64(i); number > source.Last {
			source.Last = number
			if err := storeCall(tx, c); err != nil {
				return nil, err
			}
		}
	}
	if source.Last != before {
		tx.Put(key, state.Encode(source))
	}
	return &storagepb.RecordCallsResult{}, nil
}

// storeCall stores c. If c's Class is over its retention limit, the oldest call of that Class is
// evicted. Identical denied calls are merged into one record with the sum of their counts.
func storeCall(tx state.Tx, c *metasrvpb.AuditedCall) error {
	s := auditKeyspaces[ClassOf(c)]
	c.Id = state.NextSequence(tx, sequenceKey, firstSequence)
	key := s.key(c)
	if value, known := tx.Get(key); known {
		earlier := &metasrvpb.AuditedCall{}
		if err := state.Decode(value, earlier); err != nil {
			return metasrv.ErrInternal.With("%s: %v", key, err)
		}
		c.Count += earlier.Count
		c.FirstMs = min(c.FirstMs, earlier.FirstMs)
		tx.Put(key, state.Encode(c))
		return nil
	}
	tx.Put(key, state.Encode(c))
	count := state.PeekSequence(tx, s.countKey, 0) + 1
	if count > s.maxCalls {
		tx.Delete(oldestKey(tx, s))
		count--
	}
	tx.Put(s.countKey, binary.BigEndian.AppendUint64(nil, count))
	return nil
}

// oldestKey returns the key of the oldest call in the key range of s.
func oldestKey(tx state.Tx, s auditKeyspace) string {
	found, lowest := "", Position{}
	for key, value := range tx.Ascend(s.prefix, s.endKey) {
		if p := decodePosition(value); found == "" || p.ID < lowest.ID {
			found, lowest = key, p
		}
		if s != auditKeyspaces[Refused] { // keys are sorted by id, so the first is the oldest
			break
		}
	}
	return found
}
