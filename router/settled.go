package router

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// settled reports whether a node that keeps leases reports exactly what the state has for a PUBLIC
// table. If so, it returns the standing of each replica. It decodes no records, because a new
// metasrv leader compares every table with each of its nodes within the first second.
func settled(v state.View, by heartbeat.Reporter, table metasrv.TableID, report []heartbeat.RegionReport) ([]heartbeat.Standing, bool) {
	if !by.KeepsLeases || tableState(v, table) != metasrvpb.TableState_TABLE_STATE_PUBLIC {
		return nil, false
	}
	s := settling{by: by, report: report, standings: make([]heartbeat.Standing, len(report))}
	err := state.EachField(routeValue(v, table), func(number protowire.Number, _ uint64, region []byte) error {
		if number != regionsField || s.differs {
			return nil
		}
		return s.region(region)
	})
	return s.standings, err == nil && !s.differs && s.found == len(report)
}

// settling compares a report with a stored route. Both are sorted by region.
type settling struct {
	by        heartbeat.Reporter
	report    []heartbeat.RegionReport
	standings []heartbeat.Standing
	// found is the number of reported replicas that were found so far. They are the first ones of
	// the report.
	found   int
	differs bool
}

// regionFields has the fields of a stored region that come before its replicas.
type regionFields struct {
	epoch, conf, leader uint64
}

func (s *settling) region(record []byte) error {
	var region regionFields
	return state.EachField(record, func(number protowire.Number, n uint64, replica []byte) error {
		switch number {
		case regionEpochField:
			region.epoch = n
		case regionConfField:
			region.conf = n
		case regionLeaderField:
			region.leader = n
		case regionDemotingField:
			s.differs = s.differs || n != 0
		case regionReplicasField:
			return s.replica(region, replica)
		}
		return nil
	})
}

func (s *settling) replica(region regionFields, record []byte) error {
	stored, err := readReplica(record)
	if err != nil || stored.node != uint64(s.by.Node) {
		return err
	}
	role, standing := metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER, heartbeat.Idle
	switch {
	case stored.id == region.leader:
		role, standing = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER, heartbeat.Leading
	case stored.learner != 0:
		role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
	}
	if s.found == len(s.report) || stored.generation != s.by.StorageGeneration {
		s.differs = true
		return nil
	}
	r := s.report[s.found]
	same := r.Role == role && !r.Demoted && r.LeaderEpoch == region.epoch && r.ConfVersion == region.conf
	if region.leader == 0 { // the region waits after a restore, so its replicas stay as they are
		if same = true; r.Leads() {
			standing = heartbeat.Refused
		}
	}
	s.differs = s.differs || uint64(r.Replica) != stored.id || !same
	s.standings[s.found] = standing
	s.found++
	return nil
}
