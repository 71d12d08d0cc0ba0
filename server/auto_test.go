package server

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/raftfsm"
)

func TestAutoDefaults(t *testing.T) {
	for hostname, want := range map[string][3]string{
		"a":             {"a", "10.0.0.1:4003", "10.0.0.1:3002"},
		"a.example.org": {"a", "10.0.0.1:4003", "10.0.0.1:3002"},
		"d.example.org": {"d", "d.example.org:3003", "d.example.org:3002"},
	} {
		c := Default()
		c.DataDir, c.GRPCAddr, c.RaftAddr, c.Insecure = t.TempDir(), ":3002", "0.0.0.0:3003", true
		c.InitialClusterState, c.InitialCluster = raftfsm.ClusterAuto, []raftfsm.Server{{ID: "a", RaftAddr: "10.0.0.1:4003"}}
		c.setAutoDefaults(hostname)
		if got := [3]string{c.NodeID, c.AdvertiseRaftAddr, c.AdvertiseGRPCAddr}; got != want {
			t.Errorf("on %s: got %v, want %v", hostname, got, want)
		}
		if err := c.Validate(); err != nil {
			t.Errorf("on %s: %v", hostname, err)
		}
	}
}

func TestAutoSettingsAreChecked(t *testing.T) {
	const auto = raftfsm.ClusterAuto
	for want, c := range map[string]Config{
		"needs --initial-cluster-state auto": {ReplaceLostMember: true},
		"needs --initial-cluster,":           {InitialClusterState: auto, Peers: []string{"a:1"}},
		"write host:port":                    {InitialClusterState: auto, Peers: []string{"a"}},
		"needs --expect-cluster-id":          {InitialClusterState: auto, RestoreFrom: "datanodes"},
		"run: metasrv rebuild 7":             {InitialClusterState: auto, RestoreFrom: "datanodes", ExpectedClusterID: 7},
		"needs --backup-to":                  {InitialClusterState: auto, RestoreFrom: "datanodes", ExpectedClusterID: 7, AdvertiseRaftAddr: "db-0.db.prod.svc:1"},
		"has the scheme ftp":                 {InitialClusterState: auto, RestoreFrom: "ftp://a"},
	} {
		if err := c.validateAuto(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
