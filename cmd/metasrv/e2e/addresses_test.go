package e2e

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// All members get new addresses at the same time, as in another network. "metasrv set-addresses"
// tells each of them. Then they must form the same cluster again.
func TestAllMembersGetNewAddresses(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	if _, err := c.client().Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("k"), Value: []byte("v")}); err != nil {
		t.Fatal(err)
	}
	addrs := freeAddrs(t, 3*len(c.members))
	var all []string
	for i, m := range c.members {
		c.kill(m)
		_ = m.conn.Close()
		m.GRPC, m.Raft, m.HTTP = addrs[3*i], addrs[3*i+1], addrs[3*i+2]
		all = append(all, m.ID+"="+m.Raft)
	}
	for _, m := range c.members {
		out, err := exec.Command(binary, "set-addresses", "--member-id", m.ID, "--data-dir", m.Dir, "--members", strings.Join(all, ",")).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "start all members; this one with --raft-addr "+m.Raft) {
			t.Fatalf("set-addresses for %s: %v\n%s", m.ID, err, out)
		}
	}
	c.startAll()

	cl := c.client()
	read, err := cl.Store().Range(t.Context(), &metasrvpb.RangeRequest{Key: []byte("k")})
	if err != nil || len(read.Kvs) != 1 {
		t.Errorf("the key is %v, %v", read, err)
	}
	if _, err := cl.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("k"), Value: []byte("w")}); err != nil {
		t.Error(err)
	}
	eventually(t, "the cluster has recorded the new addresses", func() bool {
		resp, err := cl.Cluster().ListMembers(t.Context(), &metasrvpb.ListMembersRequest{})
		var now []string
		for _, m := range resp.GetMembers() {
			if !m.Voter {
				t.Fatalf("%s does not vote", m.Id)
			}
			now = append(now, m.Id+"="+m.RaftAddr)
		}
		return err == nil && slices.Equal(now, all)
	})
}
