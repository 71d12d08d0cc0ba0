package config

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreHook returns the restore hook of this package. If leases were made longer after the
// backup, nodes may still hold such leases, and the state doesn't say so. longest is the length of
// the longest lease that may still run. 0 means that leases were not made longer.
func RestoreHook(longest time.Duration) state.RestoreHook {
	return func(tx state.Tx) error {
		if longest == 0 {
			return nil
		}
		if longest < MinLease || longest > MaxLease {
			return fmt.Errorf("no lease can have lasted %s: leases last from %s to %s", longest, MinLease, MaxLease)
		}
		c, err := stored(tx)
		if err != nil {
			return err
		}
		c.LongestLeaseMs = max(c.LongestLeaseMs, uint64(longest.Milliseconds()))
		if c.LongestLeaseMs <= c.LeaseMs {
			c.LongestLeaseMs = 0
		}
		tx.Put(Key, state.Encode(c))
		return nil
	}
}
