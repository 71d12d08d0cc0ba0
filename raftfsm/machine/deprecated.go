package machine

import (
	"iter"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Adoption is the former name of RestoreOptions.
//
// Deprecated: Use RestoreOptions.
type Adoption = RestoreOptions

// Adopt is the former name of Restore.
//
// Deprecated: Use Restore.
func Adopt(v *View, opts RestoreOptions) (*View, error) { return Restore(v, opts) }

// SessionsBehind is the former name of SessionsAfter.
//
// Deprecated: Use SessionsAfter.
func SessionsBehind(v state.View, id uint64) iter.Seq2[uint64, *storagepb.SessionRecord] {
	return SessionsAfter(v, id)
}
