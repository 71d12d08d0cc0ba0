package config

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreHook returns a hook that records longest as the maximum duration of outstanding leases.
// Nodes may hold longer leases than the restored settings allow, if the duration was raised after
// the backup. If longest is 0, the hook does nothing.
func RestoreHook(longest time.Duration) state.RestoreHook {
	return func(tx state.Tx) error {
		if longest == 0 {
			return nil
		}
		if longest < MinLease || longest > MaxLease {
			return fmt.Errorf("no lease can have lasted %s: leases last from %s to %s", longest, MinLease, MaxLease)
		}
		c, err := readStoredConfig(tx)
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

// ExtendedLeaseRestoreHook is like RestoreHook, but also allows for leases that an overloaded
// metasrv leader has extended after the backup. The operator can't be expected to know of those.
func ExtendedLeaseRestoreHook(longest time.Duration) state.RestoreHook {
	return func(tx state.Tx) error {
		c, err := readStoredConfig(tx)
		if err != nil {
			return err
		}
		// A state without a recorded lease may have got any lease since.
		lease := max(cmp.Or(time.Duration(c.LeaseMs)*time.Millisecond, MaxLease), longest)
		return errors.Join(RestoreHook(longest)(tx), RestoreHook(MaxExtendedLease(lease))(tx))
	}
}
