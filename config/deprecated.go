package config

import (
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// Adopt is the former name of RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(longest time.Duration) state.RestoreHook {
	return RestoreHook(longest)
}
