package procedure

import "github.com/metasrv/metasrv/raftfsm/state"

// Adopt is the former name of RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(tx state.Tx) error { return RestoreHook(tx) }
