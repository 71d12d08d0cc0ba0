package client

import (
	"fmt"
	"sync"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The first endpoint and another one are in a zone that is cut off.
func TestCallsWaitForOnlyOneSilentMember(t *testing.T) {
	for otherSilent := 1; otherSilent < 5; otherSilent++ {
		t.Run(fmt.Sprint("endpoint ", otherSilent), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				var members []*fakeMember
				var endpoints []string
				for i := range 5 {
					members = append(members, startMember(t))
					endpoints = append(endpoints, members[i].addr)
				}
				leader := members[otherSilent%4+1]
				for _, m := range members {
					m.follows(leader.addr)
				}
				leader.respond(&metasrvpb.PutResponse{}, nil)
				members[0].hangs()
				members[otherSilent].hangs()
				c := dial(t, func(cfg *Config) { cfg.AttemptTimeout = DefaultAttemptTimeout }, endpoints...)
				c.members.setLeader(members[0].addr)

				var calls sync.WaitGroup
				for range 40 {
					calls.Go(func() {
						began := time.Now()
						_, err := c.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("k")})
						if took := time.Since(began); err != nil || took > DefaultAttemptTimeout+minSilence {
							t.Errorf("a put took %s: %v", took, err)
						}
					})
					time.Sleep(100 * time.Millisecond)
				}
				calls.Wait()
			})
		})
	}
}
