package leader

import (
	"fmt"

	"github.com/metasrv/metasrv"
)

// Lease is the status of the lease for the leader's region and epoch. See client.LeaseStatus.
type Lease struct {
	Granted, Valid, Required, Optional bool
}

// checkLease returns nil if the leader has a lease, or may serve without one. See
// heartbeat/LEASE_FREE.md.
func (l *Leader) checkLease(lease Lease, write bool) error {
	if lease.Valid {
		return nil
	}
	refuse := func(why string) error {
		return metasrv.ErrNoLease.With("this node leads region %s in epoch %d, but has no lease from metasrv at the moment%s", l.region, l.epoch, why)
	}
	switch {
	case lease.Required:
		return refuse(", which the table or the datanode requires")
	case !lease.Granted, write && !lease.Optional:
		return refuse("")
	}
	for _, f := range l.followers {
		if f.required() && (f.incarnation != f.trustedIncarnation || write && f.incarnation == 0) {
			return refuse(fmt.Sprintf(", and node %d has restarted since, or runs an earlier release", f.Peer().GetId()))
		}
	}
	return nil
}
