package raftfsm

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenDataVersions has the builds and the data versions of version 6.
func goldenDataVersions(g *goldenLog) {
	register := func(lowest, highest uint32) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: 60, Addr: "queue:1"},
			Info: &metasrvpb.NodeInfo{
				Labels: map[string]string{"program": "queue"}, Build: "v2/0a1b", DataVersions: &metasrvpb.DataVersionRange{Lowest: lowest, Highest: highest},
			},
		})
	}
	g.add(
		register(3, 1), // refused
		register(1, 3),
	)
}
