package lock

import (
	"encoding/binary"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// enqueueClaim queues a holder for the lock or election cmd.Name. If the holder is already queued,
// it returns the existing claim.
func enqueueClaim(tx state.Tx, cmd *storagepb.Claim) (*storagepb.ClaimResult, error) {
	if err := validateClaim(cmd); err != nil {
		return nil, err
	}
	key := Key(cmd.Kind, cmd.Name)
	claims, err := readQueue(tx, key)
	if err != nil {
		return nil, err
	}
	if at := claims.indexOfHolder(cmd.Holder); at >= 0 && cmd.Holder != 0 {
		return claimResultAt(claims, at)
	}
	if cmd.NoWait && len(claims) > 0 {
		return nil, metasrv.ErrNotHeld.With("%q is held by %s", cmd.Name, describeHolder(tx, claims.holderAt(0)))
	}
	if len(claims) >= maxClaimsPerName {
		return nil, metasrv.ErrTooManyClaims.With("there are already %d claims on %q, which is the maximum", len(claims), cmd.Name)
	}
	holder, err := getOrCreateHolder(tx, cmd)
	if err != nil {
		return nil, err
	}
	claims = append(claims, state.Encode(&storagepb.ClaimRecord{Holder: holder, Value: cmd.Value, ClaimedAtMs: uint64(tx.Now())}))
	tx.Put(claimKey(holder, key), []byte{})
	if err := storeQueue(tx, key, claims); err != nil {
		return nil, err
	}
	return claimResultAt(claims, len(claims)-1)
}

func validateClaim(cmd *storagepb.Claim) error {
	if err := validateKind(cmd.Kind); err != nil {
		return err
	}
	if err := ValidateName(cmd.Name); err != nil {
		return err
	}
	return validateValue(cmd.Value)
}

// getOrCreateHolder returns cmd.Holder after checking that it exists and may add another claim. If
// cmd.Holder is 0, it creates a holder (lock session) for this claim alone.
func getOrCreateHolder(tx state.Tx, cmd *storagepb.Claim) (uint64, error) {
	if cmd.Holder == 0 {
		holder, _, err := addHolder(tx, &storagepb.HolderRecord{TtlMs: cmd.TtlMs, Name: cmd.HolderName, OfClaim: true, Owner: cmd.Owner})
		return holder, err
	}
	if _, err := Holder(tx, cmd.Holder); err != nil {
		return 0, err
	}
	prefix, has := holderKey(cmd.Holder)+"/", 0
	for range tx.Ascend(prefix, prefixEnd(prefix)) {
		if has++; has == maxClaimsPerHolder {
			return 0, metasrv.ErrTooManyClaims.With("holder %d already has %d claims, which is the maximum", cmd.Holder, has)
		}
	}
	return cmd.Holder, nil
}

// withdrawClaim releases a lock or leaves its queue by removing the claim of cmd.Holder. It does
// nothing if there is no such claim.
func withdrawClaim(tx state.Tx, cmd *storagepb.Withdraw) (*storagepb.ClaimResult, error) {
	if err := validateKind(cmd.Kind); err != nil {
		return nil, err
	}
	key := Key(cmd.Kind, cmd.Name)
	result := &storagepb.ClaimResult{}
	if _, claimed := tx.Get(claimKey(cmd.Holder, key)); !claimed {
		return result, nil
	}
	record, err := Holder(tx, cmd.Holder)
	if err != nil {
		return nil, err
	}
	if record.OfClaim {
		return result, removeHolders(tx, map[uint64]bool{cmd.Holder: true}, []uint64{cmd.Holder})
	}
	tx.Delete(claimKey(cmd.Holder, key))
	return result, removeClaims(tx, key, func(holder uint64) bool { return holder == cmd.Holder })
}

// proclaim updates the value published by the current owner of cmd.Name. The holder and the fencing
// token in cmd must match the owner's.
func proclaim(tx state.Tx, cmd *storagepb.Proclaim) (*storagepb.ClaimResult, error) {
	if err := validateKind(cmd.Kind); err != nil {
		return nil, err
	}
	if err := validateValue(cmd.Value); err != nil {
		return nil, err
	}
	key := Key(cmd.Kind, cmd.Name)
	claims, err := readQueue(tx, key)
	if err != nil {
		return nil, err
	}
	notHeld := metasrv.ErrNotHeld.With("holder %d does not hold %q with the fencing token %d", cmd.Holder, cmd.Name, cmd.FencingToken)
	if len(claims) == 0 {
		return nil, notHeld
	}
	first, err := claims.claimAt(0)
	if err != nil {
		return nil, err
	}
	if first.Holder != cmd.Holder || first.FencingToken != cmd.FencingToken {
		return nil, notHeld
	}
	first.Value = cmd.Value
	claims[0] = state.Encode(first)
	if err := storeQueue(tx, key, claims); err != nil {
		return nil, err
	}
	return claimResultAt(claims, 0)
}

// removeClaims removes claims from the queue stored under key. shouldRemove selects them by holder
// id.
func removeClaims(tx state.Tx, key string, shouldRemove func(holder uint64) bool) error {
	claims, err := readQueue(tx, key)
	if err != nil {
		return err
	}
	left := claims[:0]
	for i, claim := range claims {
		if !shouldRemove(claims.holderAt(i)) {
			left = append(left, claim)
		}
	}
	return storeQueue(tx, key, left)
}

// storeQueue stores claims under key. If the first claim has just acquired the lock, storeQueue
// assigns its fencing token and renews its holder (lock session).
func storeQueue(tx state.Tx, key string, claims claimQueue) error {
	if len(claims) == 0 {
		tx.Delete(key)
		return nil
	}
	first, err := claims.claimAt(0)
	if err != nil {
		return err
	}
	if first.FencingToken == 0 {
		// The token is the revision that the state will have after this command.
		first.FencingToken = tx.Revision() + 1
		claims[0] = state.Encode(first)
		record, err := Holder(tx, first.Holder)
		if err != nil {
			return err
		}
		renewHolder(tx, first.Holder, record)
	}
	tx.Put(key, claims.encode())
	return nil
}

func claimResultAt(claims claimQueue, at int) (*storagepb.ClaimResult, error) {
	claim, err := claims.claimAt(at)
	if err != nil {
		return nil, err
	}
	return &storagepb.ClaimResult{Claim: claim, Ahead: uint64(at)}, nil
}

func putHolderCount(tx state.Tx, n uint64) {
	tx.Put(holderCountKey, binary.BigEndian.AppendUint64(nil, n))
}
