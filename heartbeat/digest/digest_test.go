package digest_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/heartbeat/digest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func stats() []*metasrvpb.RegionStat {
	list := make([]*metasrvpb.RegionStat, 50)
	for i := range list {
		list[i] = &metasrvpb.RegionStat{RegionId: uint64(i), ReplicaId: 7, LeaderEpoch: 1, ConfVersion: 1, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER}
	}
	return list
}

func TestDigest(t *testing.T) {
	list := stats()
	sum := digest.Of(list)
	slices.Reverse(list)
	list[7].Rcus++
	if digest.Of(list) != sum {
		t.Error("order or counters change the digest")
	}
	if digest.Of(nil) != 0 {
		t.Error("no replicas have a digest")
	}
	if digest.Of(list[1:])+digest.Stat(list[0]).Sum() != sum {
		t.Error("a replica adds another number than its own")
	}
	for name, change := range map[string]func(*metasrvpb.RegionStat){
		"region":  func(s *metasrvpb.RegionStat) { s.RegionId++ },
		"replica": func(s *metasrvpb.RegionStat) { s.ReplicaId++ },
		"epoch":   func(s *metasrvpb.RegionStat) { s.LeaderEpoch++ },
		"conf":    func(s *metasrvpb.RegionStat) { s.ConfVersion++ },
		"role":    func(s *metasrvpb.RegionStat) { s.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER },
		"demoted": func(s *metasrvpb.RegionStat) { s.Demoted = true },
	} {
		list := stats()
		change(list[9])
		if digest.Of(list) == sum {
			t.Errorf("another %s, the same digest", name)
		}
	}
}

// The vectors were computed by a separate implementation.
func TestDocumentedVectors(t *testing.T) {
	page, err := os.ReadFile("../../docs/datanode-protocol.md")
	var sum uint64
	for line := range strings.Lines(string(page)) {
		var r digest.Replica
		var want uint64
		if _, err := fmt.Sscanf(line, "| %d | %d | %d | %d | %d | %t | `0x%x`", &r.RegionID, &r.ReplicaID, &r.LeaderEpoch, &r.ConfVersion, &r.Role, &r.Demoted, &want); err != nil {
			continue
		}
		if sum += want; r.Sum() != want {
			t.Errorf("%+v has the hash %#x, want %#x", r, r.Sum(), want)
		}
	}
	if !strings.Contains(string(page), fmt.Sprintf("`%#x`.", sum)) {
		t.Errorf("the page lacks the digest %#x: %v", sum, err)
	}
}
