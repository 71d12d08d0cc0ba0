package router

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// withoutForks is a state that has no keys.
type withoutForks struct{ state.Tx }

func (withoutForks) Get(string) ([]byte, bool) { return nil, false }

// epochLog has the epoch of each entry.
type epochLog []uint64

func (l epochLog) end() succession.LogPosition {
	if len(l) == 0 {
		return succession.LogPosition{}
	}
	return succession.LogPosition{Epoch: l[len(l)-1], Sequence: uint64(len(l))}
}

// Any replica may be elected, and any replica may then miss or copy the leader's log.
func TestCommonPrefixIsALowerBound(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		logs := make([]epochLog, 3)
		region := &storagepb.RegionRecord{Replicas: []*storagepb.ReplicaRecord{{}}} // never all in sync
		change := regionChange{regionChanger: &regionChanger{tx: withoutForks{}}, region: region}
		for range rapid.IntRange(1, 3*maxEpochStarts).Draw(t, "elections") {
			leader := rapid.IntRange(0, len(logs)-1).Draw(t, "leader")
			end := logs[leader].end()
			change.recordEpochStart(&storagepb.LogEnd{Epoch: end.Epoch, Sequence: end.Sequence})
			region.LeaderEpoch++
			logs[leader] = slices.Concat(logs[leader], slices.Repeat(epochLog{region.LeaderEpoch}, rapid.IntRange(0, 3).Draw(t, "writes")))
			follower := rapid.IntRange(0, len(logs)-1).Draw(t, "follower")
			logs[follower] = logs[leader][:rapid.IntRange(0, len(logs[leader])).Draw(t, "copied")]
			for _, a := range logs {
				for _, b := range logs {
					if n := CommonPrefix(withoutForks{}, region, a.end(), b.end()); !slices.Equal(a[:n], b[:n]) {
						t.Fatalf("%v and %v don't have %d entries in common; the region is %v", a, b, n, region)
					}
				}
			}
		}
		if len(region.EpochStarts) > maxEpochStarts {
			t.Fatalf("the region has %d epoch starts", len(region.EpochStarts))
		}
	})
}

func TestElectionOfAnEarlierReleaseLeavesNoKnownPrefix(t *testing.T) {
	a, b := succession.LogPosition{Epoch: 1, Sequence: 100}, succession.LogPosition{Epoch: 2, Sequence: 100}
	if n := CommonPrefix(withoutForks{}, &storagepb.RegionRecord{LeaderEpoch: 2}, a, b); n != 0 {
		t.Errorf("%d entries count as common", n)
	}
}

func TestRecoveryOfAnEarlierReleaseKeepsNoKnownPrefix(t *testing.T) {
	region := &storagepb.RegionRecord{RecoveredEpoch: 2, EpochStarts: []*storagepb.EpochStart{{LeaderEpoch: 3, LogSequence: 50}}}
	if n := KeptPrefix(withoutForks{}, region, succession.LogPosition{Epoch: 1, Sequence: 70}); n != 0 {
		t.Errorf("%d entries count as kept", n)
	}
}
