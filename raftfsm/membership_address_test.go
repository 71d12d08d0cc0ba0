package raftfsm

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
)

// People mix up the ports of members. Raft can't reach a member at a gRPC port. If the member runs,
// the error names its raft address.
func TestGRPCAddressIsNoRaftAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		_, leader := c.leader()
		ctx := within(t, time.Minute)
		eventually(t, "the members have published their addresses", func() bool {
			for _, s := range c.servers {
				if _, published := leader.group.publishedRecord(s.ID); !published {
					return false
				}
			}
			return true
		})
		wrong := Server{ID: "d", RaftAddr: "b:3002"}
		wantRefused := func(err error, parts ...string) {
			t.Helper()
			if !errors.Is(err, metasrv.ErrInvalidArgument) {
				t.Fatalf("%v, want ErrInvalidArgument", err)
			}
			for _, part := range append(parts, "b:3002 is the gRPC address of member b") {
				if !strings.Contains(err.Error(), part) {
					t.Errorf("%q lacks %q", err, part)
				}
			}
		}
		_, err := leader.AddMember(ctx, wrong, MemberChangeOptions{})
		wantRefused(err, "--raft-addr")
		c.join("d")
		eventually(t, "the new member is heard", func() bool {
			_, err = leader.AddMember(ctx, wrong, MemberChangeOptions{})
			return err == nil || strings.Contains(err.Error(), "d:3003")
		})
		wantRefused(err)
		for _, id := range []string{"b", "c"} {
			_, err = leader.UpdateMember(ctx, Server{ID: id, RaftAddr: "b:3002"}, MemberChangeOptions{})
			wantRefused(err)
		}
	})
}
