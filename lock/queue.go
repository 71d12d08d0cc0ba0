package lock

import (
	"google.golang.org/protobuf/encoding/protowire"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// queue has the encoded claims on a name, in order. A name may have thousands of claims, and each
// command changes only one or two of them. Decoding all of them would take a hundred times as long.
type queue [][]byte

// Field numbers of fields that are read without decoding the message.
const (
	claimsField = 1 // in ClaimsRecord
	holderField = 1 // in ClaimRecord
)

// readQueue returns the claims under a key. The caller must not modify them, because they belong to
// the state.
func readQueue(v state.View, key string) (queue, error) {
	value, _ := v.Get(key)
	var l queue
	for rest := value; len(rest) > 0; {
		number, kind, n := protowire.ConsumeTag(rest)
		if n < 0 || number != claimsField || kind != protowire.BytesType {
			return nil, damaged(key, errClaims)
		}
		claim, m := protowire.ConsumeBytes(rest[n:])
		if m < 0 {
			return nil, damaged(key, errClaims)
		}
		l, rest = append(l, claim), rest[n+m:]
	}
	return l, nil
}

// encode returns the queue as a ClaimsRecord.
func (l queue) encode() []byte {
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

// holder returns the holder of the claim with index at.
func (l queue) holder(at int) uint64 {
	holder, _ := state.Field(l[at], holderField)
	return holder
}

// find returns the index of a holder's claim, or -1 if there is none.
func (l queue) find(holder uint64) int {
	for i := range l {
		if l.holder(i) == holder {
			return i
		}
	}
	return -1
}

func (l queue) claim(at int) (*storagepb.ClaimRecord, error) {
	claim := &storagepb.ClaimRecord{}
	if err := state.Decode(l[at], claim); err != nil {
		return nil, damaged("a claim", err)
	}
	return claim, nil
}
