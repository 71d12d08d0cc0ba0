package server

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// roundTripsOfMembers describes the links in the member list of s, with times in milliseconds.
func roundTripsOfMembers(t *testing.T, s *Server) (lines []string) {
	t.Helper()
	resp, err := s.services.cluster.ListMembers(t.Context(), &metasrvpb.ListMembersRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range resp.GetMembers() {
		line := fmt.Sprintf("%s: majority %d", m.GetId(), m.GetMajorityRoundTripUs()/1000)
		for _, l := range m.GetLinks() {
			line += fmt.Sprintf(", %s %d %s", l.GetMemberId(), l.GetRoundTripUs()/1000, l.GetState())
		}
		lines = append(lines, line)
	}
	return lines
}

// linkSeries returns the series of the links of s that are not 0.
func linkSeries(t *testing.T, s *Server) (lines []string) {
	t.Helper()
	families, err := s.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() != "metasrv_member_link" && family.GetName() != "metasrv_member_round_trip_seconds" {
			continue
		}
		for _, m := range family.GetMetric() {
			var labels []string
			for _, label := range m.GetLabel() {
				labels = append(labels, label.GetValue())
			}
			if value := m.GetGauge().GetValue(); value != 0 {
				lines = append(lines, fmt.Sprint(labels, " ", value))
			}
		}
	}
	return lines
}

func TestRoundTripsOfMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &sideBySide{t: t}
		hosts := []string{originalHost, copyHost, thirdHost}
		var initial []raftfsm.Server
		for i, host := range hosts {
			initial = append(initial, raftfsm.Server{ID: fmt.Sprint("m", i+1), RaftAddr: s.config(host).RaftAddr})
		}
		var members []*Server
		for i, host := range hosts {
			cfg := s.config(host)
			cfg.NodeID = initial[i].ID
			cfg.InitialCluster = initial
			member, err := Start(cfg)
			s.must(err)
			defer member.Close()
			members = append(members, member)
		}
		// One direction has the whole delay.
		s.net.Delay(hosts[0], hosts[1], 2*time.Millisecond)
		s.net.Delay(hosts[0], hosts[2], 80*time.Millisecond)
		s.net.Delay(hosts[1], hosts[2], 60*time.Millisecond)
		want := func(got []string, want ...string) {
			t.Helper()
			if strings.Join(got, "\n") != strings.Join(want, "\n") {
				t.Errorf("got %q, want %q", got, want)
			}
		}

		time.Sleep(30 * time.Second)
		for _, member := range members {
			want(roundTripsOfMembers(t, member),
				"m1: majority 2, m2 2 STATE_UP, m3 80 STATE_UP",
				"m2: majority 2, m1 2 STATE_UP, m3 60 STATE_UP",
				"m3: majority 60, m1 80 STATE_UP, m2 60 STATE_UP")
		}
		want(linkSeries(t, members[0]), "[m2 up] 1", "[m3 up] 1", "[m2] 0.002", "[m3] 0.08")

		s.net.Cut(hosts[1])
		time.Sleep(15 * time.Second)
		want(roundTripsOfMembers(t, members[0]),
			"m1: majority 80, m2 0 STATE_DOWN, m3 80 STATE_UP",
			"m2: majority 0",
			"m3: majority 80, m1 80 STATE_UP, m2 0 STATE_DOWN")
		want(linkSeries(t, members[0]), "[m2 down] 1", "[m3 up] 1", "[m3] 0.08")
	})
}
