package kv

import (
	"bytes"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// NewApplier returns the applier of the key-value store. TXN returns a TxnResult, and all other
// commands return a KvResult. A CompareAndPut mismatch is not an error: Success is false, and the
// result contains the current pair.
func NewApplier() state.Applier {
	return state.NewApplier(
		state.WithRequiredVersion(state.OnReusingMessage(storagepb.CommandKind_COMMAND_KIND_PUT, put), minVersionForHolder[*storagepb.Put]),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_COMPARE_AND_PUT, compareAndPut), minVersionForHolder[*storagepb.CompareAndPut]),
		state.On(storagepb.CommandKind_COMMAND_KIND_DELETE_RANGE, deleteRange),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_BATCH_PUT, batchPut), minVersionForBatch),
		state.On(storagepb.CommandKind_COMMAND_KIND_BATCH_DELETE, batchDelete),
		state.On(storagepb.CommandKind_COMMAND_KIND_MOVE_VALUE, moveValue),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_TXN, applyTxn), minVersionForTxn),
	)
}

func put(tx state.Tx, cmd *storagepb.Put) (*storagepb.KvResult, error) {
	if err := ValidatePair(cmd.Key, cmd.Value); err != nil {
		return nil, err
	}
	prev, err := writePair(tx, cmd.Key, cmd.Value, cmd.Holder, cmd.PrevKv)
	if err != nil {
		return nil, err
	}
	var result *storagepb.KvResult
	if prev != nil {
		result = &storagepb.KvResult{Prev: []*storagepb.KvPair{prev.toProto()}}
	}
	return result, nil
}

// writePair sets key to value. It returns the previous pair if wantPrev is set and the key existed,
// and nil otherwise. The key expires with holder, unless that is 0.
func writePair(tx state.Tx, key, value []byte, holder uint64, wantPrev bool) (*Pair, error) {
	stateKey := prefix + string(key)
	before := Pair{Key: key}
	existed, err := readRecord(tx, stateKey, &before)
	if err != nil {
		return nil, err
	}
	if err := changeHolder(tx, stateKey, before.Holder, holder); err != nil {
		return nil, err
	}
	// Stamp the pair with the revision that the state will have after this command.
	revision := tx.Revision() + 1
	next := Pair{Value: value, CreateRevision: revision, ModRevision: revision, Version: 1, Holder: holder}
	if existed {
		next.CreateRevision, next.Version = before.CreateRevision, before.Version+1
	}
	tx.Put(stateKey, encodeRecord(&next))
	if !existed || !wantPrev {
		return nil, nil
	}
	prev := before // copy here, so that only this path allocates
	return &prev, nil
}

func compareAndPut(tx state.Tx, cmd *storagepb.CompareAndPut) (*storagepb.KvResult, error) {
	if err := ValidatePair(cmd.Key, cmd.Value); err != nil {
		return nil, err
	}
	current, err := Get(tx, cmd.Key)
	if err != nil {
		return nil, err
	}
	expected := current == nil
	if len(cmd.Expect) > 0 {
		expected = current != nil && bytes.Equal(current.Value, cmd.Expect)
	}
	if !expected {
		result := &storagepb.KvResult{}
		if current != nil {
			result.Prev = []*storagepb.KvPair{current.toProto()}
		}
		return result, nil
	}
	if _, err := writePair(tx, cmd.Key, cmd.Value, cmd.Holder, false); err != nil {
		return nil, err
	}
	return &storagepb.KvResult{Success: true}, nil
}

func deleteRange(tx state.Tx, cmd *storagepb.DeleteRange) (*storagepb.KvResult, error) {
	r := Range{Key: cmd.Key, End: cmd.RangeEnd}
	if err := r.Validate(); err != nil {
		return nil, err
	}
	deleted, prev, err := removeRange(tx, r, cmd.PrevKv, MaxResultBytes)
	if err != nil {
		return nil, err
	}
	return &storagepb.KvResult{Deleted: deleted, Prev: prev}, nil
}

// removeRange deletes the keys in r and returns their number. If wantPrev is set, it also returns
// the deleted pairs, or an error if they exceed limit bytes.
func removeRange(tx state.Tx, r Range, wantPrev bool, limit int) (deleted int64, prev []*storagepb.KvPair, err error) {
	from, to := r.Bounds()
	if !wantPrev {
		for key, record := range tx.Ascend(from, to) {
			holder, _ := state.Field(record, holderField)
			deleteKey(tx, key, holder)
			deleted++
		}
		return deleted, nil, nil
	}
	size := 0
	for pair, err := range Scan(tx, r) {
		if err != nil {
			return 0, nil, err
		}
		if size += pair.size(); size > limit {
			return 0, nil, metasrv.InvalidArgument("prev_kv", "the range holds more than the %d bytes that can be returned; "+
				"read it by Range and delete it without prev_kv", limit)
		}
		deleteKey(tx, prefix+string(pair.Key), pair.Holder)
		prev = append(prev, pair.toProto())
	}
	return int64(len(prev)), prev, nil
}
