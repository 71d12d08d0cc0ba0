package heartbeat

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// leaseFreeVersion is the cluster version from which all members allow for lease-free writes.
	leaseFreeVersion = 4
	// maxLeasePolicies is the number of tables that one heartbeat may ask about.
	maxLeasePolicies = 1024
)

// LeasePolicyRules is an optional interface of Rules. Without it, all writes need a lease.
type LeasePolicyRules interface {
	// RequiresLease reports whether the writes to a table need a lease, and whether v has the
	// table. The result never changes for a table.
	RequiresLease(v state.View, table metasrv.TableID) (required, exists bool)
}

// leasePolicies returns the policies of the given tables, as far as they are known.
func (s *Session) leasePolicies(tables []uint64) (policies []*metasrvpb.LeasePolicy) {
	rules, ok := s.cfg.Dispatcher.rules.(LeasePolicyRules)
	if !ok || len(tables) == 0 {
		return nil
	}
	view := s.cfg.Viewer.View()
	for _, id := range tables[:min(len(tables), maxLeasePolicies)] {
		if required, exists := rules.RequiresLease(view, metasrv.TableID(id)); exists && (required || view.ClusterVersion() >= leaseFreeVersion) {
			policies = append(policies, &metasrvpb.LeasePolicy{TableId: id, LeaseFree: !required})
		}
	}
	return policies
}
