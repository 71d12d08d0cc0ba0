package datanode

import (
	"bytes"
	"testing"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestOnlyTheBacklogOfALearnerIsLimited(t *testing.T) {
	l := &leadership{ctx: t.Context(), last: 5, config: &metasrvpb.RegionConfig{
		Replicas: []*metasrvpb.ReplicaConfig{{ReplicaId: 1}, {ReplicaId: 2, Learner: true}},
	}}
	lagging, learner := newFollower(l, 1), newFollower(l, 2)
	if lagging.shouldThrottleWrite(5) || !learner.shouldThrottleWrite(5) || learner.shouldThrottleWrite(6) {
		t.Errorf("limited: a follower %t, the backlog %t, a new write %t", lagging.shouldThrottleWrite(5), learner.shouldThrottleWrite(5), learner.shouldThrottleWrite(6))
	}
	if learner.joining = true; learner.shouldThrottleWrite(5) {
		t.Error("a learner that writes wait for is limited")
	}
}

func TestALowLimitMakesPartsSmall(t *testing.T) {
	limiter, parts := &client.CopyLimiter{}, 0
	limiter.SetLimit(100_000)
	err := forEachChunk(bytes.NewReader(make([]byte, 100_000)), limiter, func([]byte) error { parts++; return nil })
	if err != nil || parts != 10 {
		t.Errorf("%d parts, %v", parts, err)
	}
}
