package decision

import "github.com/metasrv/metasrv/raftfsm/state"

// AnyOpen reports whether any decision has no outcome yet.
//
// Deprecated: Use Open.
func AnyOpen(v state.View) bool {
	for range v.Ascend(openPrefix, openPrefixEnd) {
		return true
	}
	return false
}

// Adopt is another name for RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(tx state.Tx) error { return RestoreHook(tx) }
