package stops

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const recordKey = "stops/reserved"

// Targets is a request that names nodes and members.
type Targets interface {
	GetNodeIds() []uint64
	GetMemberIds() []string
}

// Names reports whether t names the node or member of s.
func Names(t Targets, s *storagepb.StopRecord) bool {
	if s.MemberId != "" {
		return slices.Contains(t.GetMemberIds(), s.MemberId)
	}
	return slices.Contains(t.GetNodeIds(), s.NodeId)
}

// Current returns the reservations, without those that have expired or whose node has restarted.
// The state doesn't tell whether a member has restarted.
func Current(v state.View, now state.LeaderTime) *storagepb.StopReservations {
	record := &storagepb.StopReservations{}
	value, _ := v.Get(recordKey)
	_ = state.Decode(value, record) // put has encoded it
	record.Stops = slices.DeleteFunc(record.Stops, func(s *storagepb.StopRecord) bool {
		node, _ := heartbeat.Registration(v, metasrv.NodeID(s.NodeId))
		return s.DeadlineMs <= uint64(now) || s.MemberId == "" && uint64(node.Incarnation) != s.ProcessId
	})
	return record
}

// ReservedNodes returns the set of nodes with a reservation.
func ReservedNodes(v state.View, now state.LeaderTime) map[metasrv.NodeID]bool {
	nodes := map[metasrv.NodeID]bool{}
	for _, s := range Current(v, now).Stops {
		if s.MemberId == "" {
			nodes[metasrv.NodeID(s.NodeId)] = true
		}
	}
	return nodes
}
