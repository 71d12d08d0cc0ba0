package restore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// In these tests, replica n is on node n. In the backup, replica 1 leads in epoch 1, and replicas 2
// and 3 are in sync.

// at returns a follower that knows an epoch. Its log ends with a write of that epoch.
func at(id, epoch, sequence uint64, change ...func(*reportedReplica)) reportedReplica {
	r := reportedReplica{node: metasrv.NodeID(id), RegionReport: heartbeat.RegionReport{
		Replica: metasrv.ReplicaID(id), Role: metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER,
		LeaderEpoch: epoch, ConfVersion: epoch, LogEpoch: epoch, LogSequence: sequence,
	}}
	for _, c := range change {
		c(&r)
	}
	return r
}

// leads makes a replica the leader of others. Its node can't describe them.
func leads(peers ...metasrv.ReplicaID) func(*reportedReplica) {
	return func(r *reportedReplica) {
		r.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
		for _, peer := range peers {
			r.Peers += heartbeat.PeerHash(peer)
		}
	}
}

func demoted(r *reportedReplica) { r.Demoted = true }

func withoutLog(r *reportedReplica) { r.Rows, r.LogEpoch, r.LogSequence = r.LogSequence, 0, 0 }

// describes gives a replica a configuration such as "2* 3* 1 4L". The first replica leads. A star
// marks those in sync, and L a learner.
func describes(config string, final bool) func(*reportedReplica) {
	return func(r *reportedReplica) {
		c := &metasrvpb.RegionConfig{LeaderEpoch: r.LeaderEpoch, ConfVersion: r.ConfVersion, LeaderReplicaId: uint64(config[0] - '0')}
		for word := range strings.FieldsSeq(config) {
			id := uint64(word[0] - '0')
			c.Replicas = append(c.Replicas, &metasrvpb.ReplicaConfig{
				ReplicaId: id, Peer: &metasrvpb.Peer{Id: id}, InSync: word[1:] == "*", Learner: word[1:] == "L",
			})
		}
		r.description = &metasrvpb.ReplicaDescription{Config: c, InSyncFinal: final}
	}
}

func shape(region *storagepb.RegionRecord) string {
	text := fmt.Sprintf("%d leads:", region.LeaderReplicaId)
	for _, r := range region.Replicas {
		if text += fmt.Sprintf(" %d", r.ReplicaId); r.InSync {
			text += "*"
		}
	}
	return text
}

func TestCompare(t *testing.T) {
	backup := &storagepb.RegionRecord{RegionId: 1, LeaderEpoch: 1, ConfVersion: 1, LeaderReplicaId: 1}
	for id := uint64(1); id <= 3; id++ {
		backup.Replicas = append(backup.Replicas, &storagepb.ReplicaRecord{ReplicaId: id, NodeId: id, InSync: true})
	}
	for name, test := range map[string]struct {
		reported           []reportedReplica
		unclean, anySilent bool
		// waits is true if only an operator can let the region continue. elected is the region
		// afterwards.
		waits   bool
		elected string
	}{
		"nothing has changed":      {reported: []reportedReplica{at(1, 1, 9), at(2, 1, 9), at(3, 1, 9)}, elected: "1 leads: 1* 2* 3*"},
		"another node is silent":   {reported: []reportedReplica{at(1, 1, 9), at(2, 1, 9), at(3, 1, 9)}, anySilent: true, elected: "1 leads: 1* 2* 3*"},
		"a follower is behind":     {reported: []reportedReplica{at(1, 1, 9), at(2, 1, 8), at(3, 1, 9)}, elected: "1 leads: 1* 2 3*"},
		"the leader was set back":  {reported: []reportedReplica{at(1, 1, 5, leads(2, 3)), at(2, 1, 9), at(3, 1, 9)}, elected: "2 leads: 1 2* 3*"},
		"a follower may have led":  {reported: []reportedReplica{at(1, 1, 9), at(2, 1, 9)}, waits: true, elected: "1 leads: 1* 2* 3"},
		"the leader has not heard": {reported: []reportedReplica{at(1, 1, 9, describes("1* 2* 3*", true))}, waits: true, elected: "1 leads: 1* 2 3"},
		"a failover, and a longer old log": {
			reported: []reportedReplica{at(1, 1, 99, leads(2, 3)), at(2, 2, 10, describes("2* 3* 1", true)), at(3, 2, 10)}, elected: "2 leads: 1 2* 3*",
		},
		"the silent replica is out of sync": {
			reported: []reportedReplica{at(2, 2, 10, describes("2* 3* 1", true)), at(3, 2, 10)}, elected: "2 leads: 1 2* 3*",
		},
		"the leader has asked for the silent replica": {
			reported: []reportedReplica{at(2, 2, 10, describes("2* 3* 1", false)), at(3, 2, 10)}, waits: true, elected: "2 leads: 1 2* 3*",
		},
		"only a follower says that it is out of sync": {
			reported: []reportedReplica{at(2, 2, 10), at(3, 2, 10, describes("2* 3* 1", true))}, waits: true, elected: "2 leads: 1 2* 3*",
		},
		"it may have been elected out of sync": {
			reported: []reportedReplica{at(2, 2, 10, describes("2* 3* 1", true)), at(3, 2, 10)}, unclean: true, waits: true, elected: "2 leads: 1 2* 3*",
		},
		"a move, and the old replica is still there": {
			reported: []reportedReplica{at(1, 1, 9), at(2, 2, 10), at(3, 2, 10), at(4, 2, 10, describes("4* 2* 3*", false))}, elected: "4 leads: 2* 3* 4*",
		},
		"the newest replica reports no log": {
			reported: []reportedReplica{at(1, 1, 9), at(2, 2, 10, describes("2* 1 3", true), withoutLog), at(3, 1, 9)}, elected: "2 leads: 1 2* 3",
		},
		"a learner is left out": {
			reported: []reportedReplica{at(1, 2, 10, describes("1* 2* 3* 4L", false)), at(2, 2, 10), at(3, 2, 10), at(4, 2, 1)}, elected: "1 leads: 1* 2* 3*",
		},
		"nobody describes, all have reported": {
			reported: []reportedReplica{at(2, 2, 10, leads(3, 4)), at(3, 2, 10), at(4, 2, 10)}, elected: "2 leads: 2* 3* 4*",
		},
		"nobody describes, a node is silent": {
			reported: []reportedReplica{at(2, 2, 10, leads(3, 4)), at(3, 2, 10), at(4, 2, 10)}, anySilent: true, waits: true, elected: "2 leads: 2* 3* 4*",
		},
		"nobody describes, the leader names more replicas": {
			reported: []reportedReplica{at(2, 2, 10, leads(3, 4)), at(3, 2, 10)}, waits: true, elected: "2 leads: 2* 3*",
		},
		"nobody describes, a removed replica is there in place of a new one": {
			reported: []reportedReplica{at(1, 2, 10, leads(2, 4)), at(2, 2, 10), at(3, 1, 9)}, waits: true, elected: "1 leads: 1* 2* 3",
		},
		"nobody describes, the leader was handing over": {
			reported: []reportedReplica{at(1, 2, 10, leads(), demoted), at(2, 2, 10), at(3, 2, 10)}, waits: true, elected: "1 leads: 1* 2* 3*",
		},
		"nobody describes, the leader names no replicas": {reported: []reportedReplica{at(1, 2, 10, leads())}, waits: true, elected: "1 leads: 1*"},
		"nobody describes, the last leader is missing": {
			reported: []reportedReplica{at(1, 1, 9, leads(2, 3)), at(2, 2, 10), at(3, 2, 10)}, waits: true, elected: "2 leads: 1 2* 3*",
		},
	} {
		c := compareReplicas(regionEvidence{backup: backup, reported: test.reported, uncleanFailover: test.unclean, anySilent: test.anySilent})
		got := shape(c.electLeader(func(metasrv.NodeID) (uint64, bool) { return 0, true }))
		if c.hasAllWrites == test.waits || got != test.elected {
			t.Errorf("%s: waits %t, %s; want %t, %s", name, !c.hasAllWrites, got, test.waits, test.elected)
		}
	}
	if compareReplicas(regionEvidence{backup: backup}).hasAllWrites {
		t.Error("a region without reported replicas doesn't wait")
	}
}
