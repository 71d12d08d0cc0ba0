package lock

import (
	"strings"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func openHolder(tx state.Tx, cmd *storagepb.OpenHolder) (*storagepb.HolderResult, error) {
	holder, record, err := addHolder(tx, &storagepb.HolderRecord{TtlMs: cmd.TtlMs, Name: cmd.Name, Owner: cmd.Owner})
	if err != nil {
		return nil, err
	}
	return &storagepb.HolderResult{Holder: holder, Record: record}, nil
}

// addHolder stores a new holder (lock session) and returns its id.
func addHolder(tx state.Tx, record *storagepb.HolderRecord) (uint64, *storagepb.HolderRecord, error) {
	if err := ValidateTTL(record.TtlMs); err != nil {
		return 0, nil, err
	}
	if err := validateHolderName(record.Name); err != nil {
		return 0, nil, err
	}
	open := state.PeekSequence(tx, holderCountKey, 0)
	if open >= maxHolders {
		return 0, nil, metasrv.ErrTooManyClaims.With("there are %d holders of locks and candidacies, which is the maximum. A holder ends when it is closed, or is not renewed for its ttl", open)
	}
	state.AllocSequenceRange(tx, holderCountKey, 0, 1)
	holder := state.NextSequence(tx, holderSequenceKey, 1)
	record.RenewedAtMs = uint64(tx.Now())
	tx.Put(holderKey(holder), state.Encode(record))
	return holder, record, nil
}

func keepHolderAlive(tx state.Tx, cmd *storagepb.KeepHolder) (*storagepb.HolderResult, error) {
	record, err := Holder(tx, cmd.Holder)
	if err != nil {
		return nil, err
	}
	renewHolder(tx, cmd.Holder, record)
	return &storagepb.HolderResult{Holder: cmd.Holder, Record: record}, nil
}

func renewHolder(tx state.Tx, holder uint64, record *storagepb.HolderRecord) {
	record.RenewedAtMs = uint64(tx.Now())
	tx.Put(holderKey(holder), state.Encode(record))
}

// closeHolder removes a holder (lock session) and releases its claims. It does nothing if the
// holder doesn't exist.
func closeHolder(tx state.Tx, cmd *storagepb.CloseHolder) (*storagepb.HolderResult, error) {
	result := &storagepb.HolderResult{Holder: cmd.Holder}
	if _, open := tx.Get(holderKey(cmd.Holder)); !open {
		return result, nil
	}
	return result, removeHolders(tx, map[uint64]bool{cmd.Holder: true}, []uint64{cmd.Holder})
}

// removeHolders deletes the given holders with their claims and keys. idSet and ids must
// contain the same ids. All their claims leave a queue in one write, so the lock never passes to
// another of the deleted holders.
func removeHolders(tx state.Tx, idSet map[uint64]bool, ids []uint64) error {
	for _, holder := range ids {
		prefix := holderKey(holder) + "/"
		for key := range tx.Ascend(prefix, prefixEnd(prefix)) {
			claims := strings.TrimPrefix(key, prefix)
			tx.Delete(key)
			if err := removeClaims(tx, claims, func(holder uint64) bool { return idSet[holder] }); err != nil {
				return err
			}
		}
		deleteAttachedKeys(tx, attachedPrefixOf(holder))
		tx.Delete(holderKey(holder))
	}
	left := state.PeekSequence(tx, holderCountKey, 0) - uint64(len(ids))
	putHolderCount(tx, left)
	return nil
}
