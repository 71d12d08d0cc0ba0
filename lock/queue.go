package lock

import (
	"google.golang.org/protobuf/encoding/protowire"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// claimQueue holds the claims on one lock or election, oldest first. They stay encoded because a
// command changes only one or two of possibly thousands. Decoding them all would be a hundred times
// slower.
type claimQueue [][]byte

// Protobuf numbers of the fields that are read without decoding the whole message.
const (
	claimsField = 1 // in ClaimsRecord
	holderField = 1 // in ClaimRecord
)

// readQueue returns the queue stored under key. The encoded claims alias the state and must not be
// modified.
func readQueue(v state.View, key string) (claimQueue, error) {
	value, _ := v.Get(key)
	var l claimQueue
	for rest := value; len(rest) > 0; {
		number, kind, n := protowire.ConsumeTag(rest)
		if n < 0 || number != claimsField || kind != protowire.BytesType {
			return nil, corruptRecordError(key, errMalformedQueue)
		}
		claim, m := protowire.ConsumeBytes(rest[n:])
		if m < 0 {
			return nil, corruptRecordError(key, errMalformedQueue)
		}
		l, rest = append(l, claim), rest[n+m:]
	}
	return l, nil
}

// encode returns the queue as a ClaimsRecord.
func (l claimQueue) encode() []byte {
	size := 0
	for _, claim := range l {
		size += protowire.SizeTag(claimsField) + protowire.SizeBytes(len(claim))
	}
	b := make([]byte, 0, size)
	for _, claim := range l {
		b = protowire.AppendTag(b, claimsField, protowire.BytesType)
		b = protowire.AppendBytes(b, claim)
	}
	return b
}

// holderAt returns the holder id of the i-th claim.
func (l claimQueue) holderAt(i int) uint64 {
	holder, _ := state.Field(l[i], holderField)
	return holder
}

// indexOfHolder returns the index of a holder's claim, or -1 if there is none.
func (l claimQueue) indexOfHolder(holder uint64) int {
	for i := range l {
		if l.holderAt(i) == holder {
			return i
		}
	}
	return -1
}

func (l claimQueue) claimAt(i int) (*storagepb.ClaimRecord, error) {
	claim := &storagepb.ClaimRecord{}
	if err := state.Decode(l[i], claim); err != nil {
		return nil, corruptRecordError("a claim", err)
	}
	return claim, nil
}
