package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// inZones runs a test with three members and a client that has the default timeouts. The round trip
// between any two of them is the same.
func inZones(t *testing.T, roundTrip time.Duration, test func(t *testing.T, c *cluster, library *client.Client)) {
	s := withoutFaults(3, 3)
	s.delay = roundTrip / 2
	inCluster(t, s, func(t *testing.T, c *cluster) {
		cfg := client.Config{DialOptions: c.dialOptions()}
		for _, m := range c.members {
			cfg.Endpoints = append(cfg.Endpoints, m.grpc())
			c.net.Delay(clients, m.ip, s.delay)
			c.net.Delay(m.ip, clients, s.delay)
		}
		library, err := client.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer library.Close()
		test(t, c, library)
	})
}

// changeLinksOf applies change to both directions of all links of a member.
func (c *cluster) changeLinksOf(m *member, change func(from, to string)) {
	hosts := []string{clients}
	for _, other := range c.others(m) {
		hosts = append(hosts, other.ip)
	}
	for _, host := range hosts {
		change(m.ip, host)
		change(host, m.ip)
	}
}

func leads(m *member) bool {
	_, ok := m.server.Node().Leadership()
	return ok
}

func TestPutSucceedsSoonAfterTheLeaderVanishes(t *testing.T) {
	suite.SlowE2E(t)
	const rounds, medianTarget, p90Target = 81, 1200 * time.Millisecond, 2 * time.Second
	inZones(t, 30*time.Millisecond, func(t *testing.T, c *cluster, library *client.Client) {
		var elections, puts []time.Duration
		for range rounds {
			leader, followers := rolesOf(t, c)
			put(t, library, "before")
			time.Sleep(rand.N(time.Second))
			c.changeLinksOf(leader, c.net.Hold)
			began := time.Now()
			elected := make(chan time.Duration)
			go func() {
				for !slices.ContainsFunc(followers, leads) {
					time.Sleep(5 * time.Millisecond)
				}
				elected <- time.Since(began)
			}()
			put(t, library, "after")
			puts = append(puts, time.Since(began))
			elections = append(elections, <-elected)
			time.Sleep(15 * time.Second) // an earlier return would count as a false timeout, and lengthen the next election
			c.changeLinksOf(leader, c.net.Release)
		}
		t.Logf("until a successor leads: %s", quantiles(elections))
		t.Logf("until a put succeeds: %s", quantiles(puts))
		slices.Sort(puts)
		if median := puts[rounds/2]; median > medianTarget {
			t.Errorf("the median is %s, want at most %s", median, medianTarget)
		}
		if slow := puts[rounds*9/10]; slow > p90Target {
			t.Errorf("the 90th percentile is %s, want at most %s", slow, p90Target)
		}
	})
}

func quantiles(all []time.Duration) string {
	sorted := slices.Sorted(slices.Values(all))
	at := func(percent int) time.Duration { return sorted[(len(sorted)-1)*percent/100].Round(time.Millisecond) }
	return fmt.Sprintf("min %s, median %s, p90 %s, max %s", at(0), at(50), at(90), at(100))
}

// A put without a request id would raise the revision twice if the client repeated it.
func TestDistanceAndLossCauseNoElectionAndNoRetry(t *testing.T) {
	suite.SlowE2E(t)
	const duration = 30 * time.Minute
	inZones(t, 80*time.Millisecond, func(t *testing.T, c *cluster, library *client.Client) {
		leader, _ := rolesOf(t, c)
		before, _ := leader.server.Node().Leadership()
		for _, m := range c.members {
			c.changeLinksOf(m, func(from, to string) { c.net.Lose(from, to, 0.01) })
		}
		var revision uint64
		for began := time.Now(); time.Since(began) < duration; time.Sleep(time.Second) {
			response, err := library.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("k")})
			if err != nil {
				t.Fatal(err)
			}
			got := response.GetHeader().GetRevision()
			if revision != 0 && got != revision+1 {
				t.Errorf("revision %d follows revision %d", got, revision)
			}
			revision = got
		}
		if after, _ := leader.server.Node().Leadership(); after.Term != before.Term {
			t.Errorf("the leader of term %d has lost its leadership", before.Term)
		}
	})
}
