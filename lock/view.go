package lock

import (
	"bytes"
	"errors"
	"fmt"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Holder returns the record of the holder (lock session) with the given id, or ErrHolderNotFound.
func Holder(v state.View, holder uint64) (*storagepb.HolderRecord, error) {
	value, open := v.Get(holderKey(holder))
	if !open {
		return nil, metasrv.ErrHolderNotFound.With("holder %d is unknown, or was not renewed in time", holder)
	}
	record := &storagepb.HolderRecord{}
	if err := state.Decode(value, record); err != nil {
		return nil, corruptRecordError(holderKey(holder), err)
	}
	return record, nil
}

// WasOpened reports whether the given holder id was ever assigned. Ids are never reused.
func WasOpened(v state.View, holder uint64) bool {
	return holder < state.PeekSequence(v, holderSequenceKey, 1)
}

// Holders yields the id and record of every holder (lock session), in id order.
func Holders(v state.View) iter.Seq2[uint64, *storagepb.HolderRecord] {
	return func(yield func(uint64, *storagepb.HolderRecord) bool) {
		for key, value := range v.Ascend(HolderPrefix, prefixEnd(HolderPrefix)) {
			holder, is := parseHolderKey(key)
			if !is {
				continue
			}
			record := &storagepb.HolderRecord{}
			if state.Decode(value, record) == nil && !yield(holder, record) {
				return
			}
		}
	}
}

// AnyHolder reports whether at least one holder (lock session) is open.
func AnyHolder(v state.View) bool {
	for range v.Ascend(HolderPrefix, prefixEnd(HolderPrefix)) {
		return true
	}
	return false
}

// Claims returns the queue of the named lock or election: first the owner, then the waiters.
func Claims(v state.View, kind storagepb.ClaimKind, name []byte) ([]*storagepb.ClaimRecord, error) {
	claims, err := readClaimsRecord(v, Key(kind, name))
	return claims.GetClaims(), err
}

// Position locates a claim in the queue of its lock or election.
type Position struct {
	Claim *storagepb.ClaimRecord
	// Before is the holder id of the preceding claim, or 0 if Claim is at the head of the queue.
	Before uint64
}

// PositionOf returns holder's position in the queue of the named lock or election. It returns
// ErrNotHeld if holder is not queued.
func PositionOf(v state.View, kind storagepb.ClaimKind, name []byte, holder uint64) (Position, error) {
	claims, err := readQueue(v, Key(kind, name))
	if err != nil {
		return Position{}, err
	}
	at := claims.indexOfHolder(holder)
	if at < 0 {
		return Position{}, metasrv.ErrNotHeld.With("holder %d has no claim on %q: it was withdrawn, or the holder was not renewed in time", holder, name)
	}
	var before uint64
	if at > 0 {
		before = claims.holderAt(at - 1)
	}
	claim, err := claims.claimAt(at)
	return Position{Claim: claim, Before: before}, err
}

// MaxNameClaimsBytes limits the encoded size of one lock or election queue, because each change
// rewrites the whole queue. It allows 1,000 candidates with values of 2 KiB. The metasrv leader
// checks the limit before it proposes a claim, so concurrent claims may exceed it slightly.
const MaxNameClaimsBytes = 2 << 20

// CheckCapacity returns ErrTooManyClaims if adding value would grow the named queue beyond
// MaxNameClaimsBytes. It returns nil if holder is already queued.
func CheckCapacity(v state.View, kind storagepb.ClaimKind, name []byte, holder uint64, value []byte) error {
	claims, _ := v.Get(Key(kind, name))
	if len(claims)+len(value) <= MaxNameClaimsBytes {
		return nil
	}
	if _, claimed := v.Get(ClaimKey(kind, name, holder)); claimed {
		return nil
	}
	return metasrv.ErrTooManyClaims.With("the claims on %q have %d KiB, but at most %d KiB are allowed. Let candidates proclaim shorter values",
		name, len(claims)>>10, MaxNameClaimsBytes>>10)
}

// AnyNotRenewed reports whether any holder queued for the named lock or election was last renewed
// before the given time.
func AnyNotRenewed(v state.View, kind storagepb.ClaimKind, name []byte, since state.LeaderTime) bool {
	claims, err := readQueue(v, Key(kind, name))
	if err != nil {
		return false
	}
	for i := range claims {
		record, err := Holder(v, claims.holderAt(i))
		if err == nil && record.RenewedAtMs < uint64(since) {
			return true
		}
	}
	return false
}

// IsOwnerUnchanged reports whether the first claim of a lock or election queue is the same before
// and after the change c.
func IsOwnerUnchanged(c *state.Change) bool {
	return bytes.Equal(firstClaim(c.Prev), firstClaim(c.Value))
}

var (
	// errStopIteration stops the iteration over the fields of a record.
	errStopIteration  = errors.New("found")
	errMalformedQueue = errors.New("the record does not have claims")
)

// firstClaim returns the first claim of an encoded ClaimsRecord, without decoding it or reading the
// other claims.
func firstClaim(record []byte) (claim []byte) {
	_ = state.EachField(record, func(number protowire.Number, _ uint64, value []byte) error {
		if number != claimsField {
			return nil
		}
		claim = value
		return errStopIteration
	})
	return claim
}

// NamedQueue is a lock or election with its name and its queue of claims.
type NamedQueue struct {
	Name   []byte
	Claims []*storagepb.ClaimRecord
}

// QueuesAfter yields the locks or elections, depending on kind, whose names start with prefix and
// sort after name.
func QueuesAfter(v state.View, kind storagepb.ClaimKind, prefix, name []byte) iter.Seq2[NamedQueue, error] {
	return func(yield func(NamedQueue, error) bool) {
		whole := prefixByKind[kind]
		from := whole + string(prefix)
		if len(name) > 0 {
			from = max(from, whole+string(name)+"\x00")
		}
		for key := range v.Ascend(from, prefixEnd(whole)) {
			name := []byte(key[len(whole):])
			if !bytes.HasPrefix(name, prefix) {
				return
			}
			claims, err := readClaimsRecord(v, key)
			if !yield(NamedQueue{Name: name, Claims: claims.GetClaims()}, err) {
				return
			}
		}
	}
}

func readClaimsRecord(v state.View, key string) (*storagepb.ClaimsRecord, error) {
	claims := &storagepb.ClaimsRecord{}
	value, _ := v.Get(key)
	if err := state.Decode(value, claims); err != nil {
		return nil, corruptRecordError(key, err)
	}
	return claims, nil
}

// describeHolder formats the holder's id and name for error messages.
func describeHolder(v state.View, holder uint64) string {
	record, err := Holder(v, holder)
	if err != nil || record.Name == "" {
		return fmt.Sprintf("holder %d", holder)
	}
	return fmt.Sprintf("holder %d (%s)", holder, record.Name)
}

func corruptRecordError(key string, err error) error {
	return metasrv.ErrInternal.With("%s: %v", key, err)
}
