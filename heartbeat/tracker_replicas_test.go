package heartbeat

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// toldToLead returns rules by which a node must lead, in epoch 2, all regions that it reports.
func toldToLead(_ state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	a := ComparisonResult{Standings: make([]LeaseEligibility, len(report))}
	for i, r := range report {
		if r.LeaderEpoch == 2 && r.Leads() {
			a.Standings[i] = Leading
			continue
		}
		a.Absent = append(a.Absent, Absence{Region: r.Region, Replica: r.Replica, Unled: 2})
	}
	return a, nil
}

func followers() []*metasrvpb.RegionStat {
	stats := leaderStats()
	for _, s := range stats {
		s.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	}
	return stats
}

func TestUnled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.rules.agree = toldToLead
		s := c.session(t)
		beat := func(sequence uint64, stats []*metasrvpb.RegionStat, replies ...*metasrvpb.InstructionReply) []PendingPromotion {
			t.Helper()
			req := leaseBeat(sequence, stats...)
			req.InstructionReplies = replies
			mustBeat(t, s, req)
			return c.tracker.PendingPromotions()
		}
		beat(1, followers())
		time.Sleep(5 * time.Second)
		found := beat(2, followers())
		if len(found) != 2 || found[0].For != 5*time.Second || found[0].Node != 1 {
			t.Fatalf("unled are %+v, want both regions for 5 s", found)
		}
		// A node that has begun to lead one region may need more time for the other one.
		stats := followers()
		stats[0].Role, stats[0].LeaderEpoch = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER, 2
		if found = beat(3, stats); len(found) != 1 || found[0].Replica != 2 || found[0].For != 0 {
			t.Fatalf("unled are %+v, want replica 2 from now on", found)
		}
		// One failure may be temporary. The second one counts until the node leads.
		reply := &metasrvpb.InstructionReply{RegionId: uint64(regionB), ReplicaId: 2, Error: strings.Repeat("é", 1000)}
		if found = beat(4, stats, reply); found[0].Refusal != "" {
			t.Errorf("one failure counts as lasting: %+v", found)
		}
		if found = beat(5, stats, reply); !strings.HasPrefix(found[0].Refusal, "éé") || len(found[0].Refusal) > reports.MaxFailureMessageBytes+3 {
			t.Errorf("the second failure is %q", found[0].Refusal)
		}
		stats[1].Role, stats[1].LeaderEpoch = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER, 2
		if found = beat(6, stats); len(found) != 0 || c.tracker.LastInstructionError(1, 2) != "" {
			t.Errorf("unled are %+v, refused %q, want nothing", found, c.tracker.LastInstructionError(1, 2))
		}
	})
}

// If the processes of a node always end before they can open a replica, the replica counts as
// absent.
func TestReplicaIsAbsentOverManyProcesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.rules.agree = func(state.View, Reporter, metasrv.TableID, []RegionReport) (ComparisonResult, error) {
			return ComparisonResult{Absent: []Absence{{Region: regionB, Replica: 2}}}, nil
		}
		for nonce := uint64(1); len(c.tracker.MissingReplicas()) == 0; nonce++ {
			if nonce > 100 {
				t.Fatal("100 processes that lacked a replica for a second each count as none")
			}
			s := c.session(t)
			for sequence := range uint64(2) {
				req := leaseBeat(sequence+1, leaderStats()[0])
				req.Node.RegistrationNonce = nonce
				mustBeat(t, s, req)
				time.Sleep(time.Second)
			}
			s.Close()
		}
	})
}

// A replica that failed to lead isn't elected for a minute, unless it has received rows since.
func TestUnfit(t *testing.T) {
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	report := func(rows uint64) {
		t.Helper()
		stats := regionStats(1)
		stats[0].LogEpoch, stats[0].LogSequence = 1, rows
		mustObserve(t, tracker, 0, s, &metasrvpb.HeartbeatRequest{FullReport: true, RegionStats: stats})
	}
	replica := metasrv.ReplicaID(regionStats(1)[0].ReplicaId)
	report(5)
	tracker.RecordFailedPromotion(1, replica, start)
	if !tracker.InElectionBackoff(1, replica, start) || tracker.InElectionBackoff(1, replica+1, start) || tracker.InElectionBackoff(1, replica, start.Add(time.Minute)) {
		t.Error("a replica must be unfit for a minute after it failed to lead, and no other replica")
	}
	report(5)
	if !tracker.InElectionBackoff(1, replica, start) {
		t.Error("a report without more rows has made the replica fit")
	}
	report(6)
	if tracker.InElectionBackoff(1, replica, start) {
		t.Error("a replica that has received rows is still unfit")
	}
}
