package machine

import (
	"iter"
	"strings"

	"github.com/metasrv/metasrv/raftfsm/machine/tree"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// SystemPrefix is the prefix of the machine's own keys, such as members and sessions. Their changes
// are in the state, but have no revision and aren't in the feed.
const SystemPrefix = "sys/"

func isSystem(key string) bool { return strings.HasPrefix(key, SystemPrefix) }

// Position identifies a state.
type Position struct {
	// Index and Term are the index and term of the last raft entry in the state.
	Index, Term uint64
	Revision    uint64
	Now         state.LeaderTime
	// Version is the cluster version.
	Version uint32
}

// View is one immutable state.
type View struct {
	tree *tree.Map
	pos  Position
	// sum is the sum of the hashes of all pairs.
	sum uint64
}

// NewView returns a state with the given pairs at a position.
func NewView(pos Position, pairs iter.Seq2[string, []byte]) *View {
	v := &View{tree: tree.New(), pos: pos}
	for key, value := range pairs {
		v.tree.Set(key, value)
		v.sum += pairHash(key, value)
	}
	v.pos.Version = recordedVersion(v)
	return v
}

// At returns a state with the same pairs at another position.
func (v *View) At(pos Position) *View {
	pos.Version = v.pos.Version
	return &View{tree: v.tree, pos: pos, sum: v.sum}
}

// Get returns the value of key.
func (v *View) Get(key string) ([]byte, bool) { return v.tree.Get(key) }

// Ascend returns the pairs with from <= key < to, sorted by key. An empty to means no upper limit.
func (v *View) Ascend(from, to string) iter.Seq2[string, []byte] { return ascend(v.tree, from, to) }

// Len returns the number of keys.
func (v *View) Len() int { return v.tree.Len() }

// Revision returns the number of commands that have changed the state.
func (v *View) Revision() uint64 { return v.pos.Revision }

// ClusterVersion returns the command version that every member knows.
func (v *View) ClusterVersion() uint32 { return v.pos.Version }

// Position returns the position of the state.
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

// prefixEnd returns the first key after all keys with a prefix that ends with '/', because '0'
// follows '/'.
func prefixEnd(prefix string) string { return prefix[:len(prefix)-1] + "0" }
