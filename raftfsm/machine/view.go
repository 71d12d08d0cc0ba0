package machine

import (
	"iter"
	"strings"

	"github.com/metasrv/metasrv/raftfsm/machine/tree"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// SystemPrefix is the prefix of internal keys, such as member and session records. Writes to them
// are replicated, but don't advance the revision or appear in the Feed.
const SystemPrefix = "sys/"

func isSystemKey(key string) bool { return strings.HasPrefix(key, SystemPrefix) }

// Position is the point in the raft log that a state corresponds to.
type Position struct {
	// Index and Term identify the last applied raft entry.
	Index, Term uint64
	Revision    uint64
	Now         state.LeaderTime
	// Version is the cluster version.
	Version uint32
}

// View is an immutable snapshot of the replicated state.
type View struct {
	tree *tree.Map
	pos  Position
	// hashSum is the sum of pairHash over all key-value pairs.
	hashSum uint64
	// size is the sum of pairSize over all key-value pairs.
	size uint64
}

// NewView returns a View with the given position and key-value pairs.
func NewView(pos Position, pairs iter.Seq2[string, []byte]) *View {
	v := &View{tree: tree.New(), pos: pos}
	for key, value := range pairs {
		v.tree.Set(key, value)
		v.hashSum += pairHash(key, value)
		v.size += pairSize(key, value)
	}
	v.pos.Version = storedClusterVersion(v)
	return v
}

// WithPosition returns a copy of v with its position set to pos. The cluster version is unchanged.
func (v *View) WithPosition(pos Position) *View {
	pos.Version = v.pos.Version
	return &View{tree: v.tree, pos: pos, hashSum: v.hashSum, size: v.size}
}

// Get returns the value of key.
func (v *View) Get(key string) ([]byte, bool) { return v.tree.Get(key) }

// Ascend returns the pairs with from <= key < to, sorted by key. If to == "", there is no upper
// limit.
func (v *View) Ascend(from, to string) iter.Seq2[string, []byte] { return ascend(v.tree, from, to) }

// Len returns the number of keys.
func (v *View) Len() int { return v.tree.Len() }

// Revision returns the number of commands that have changed the state.
func (v *View) Revision() uint64 { return v.pos.Revision }

// ClusterVersion returns the highest command version that all members support.
func (v *View) ClusterVersion() uint32 { return v.pos.Version }

// Position returns the raft index, term and revision of v.
func (v *View) Position() Position { return v.pos }

func ascend(t *tree.Map, from, to string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		t.Ascend(from, func(key string, value []byte) bool {
			if to != "" && key >= to {
				return false
			}
			return yield(key, value)
		})
	}
}

// prefixEnd returns the exclusive upper bound of the keys with prefix, which must end in '/'. It
// replaces the '/' with '0', the next ASCII character.
func prefixEnd(prefix string) string { return prefix[:len(prefix)-1] + "0" }
