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
	raise := func(version uint32, isStored bool) *storagepb.Command {
		payload := &storagepb.RaiseDataVersion{Program: "queue", DataVersion: version, IsStored: isStored}
		return cmd(storagepb.CommandKind_COMMAND_KIND_RAISE_DATA_VERSION, payload)
	}
	hold := func(version uint32, release bool) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_HOLD_DATA_VERSION, &storagepb.HoldDataVersion{Program: "queue", DataVersion: version, Release: release})
	}
	g.add(
		register(3, 1), // refused
		register(1, 3),
		hold(2, false),
		raise(3, false), // refused: held
		raise(2, false),
		hold(1, false), // refused
		hold(0, true),
		raise(4, false), // refused: node 60
		raise(4, true),
	)
}
