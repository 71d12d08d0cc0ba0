package main

import "github.com/metasrv/metasrv/internal/devtools/mutation"

// memberFaults must be found by TestCheckerBites in cmd/metasrv/sim, which describes each of them.
var memberFaults = map[string][]mutation.Edit{
	"proof": {{
		File:     "raftfsm/read_index.go",
		Original: "if r.err = ri.confirmLeadership(",
		Mutated:  "return; if r.err = ri.confirmLeadership(",
	}},
	"follower": {{
		File:     "raftfsm/read_index.go",
		Original: "return ri.awaitRound(ctx, ri.followerRounds.joinNextRound())",
		Mutated:  "return nil",
	}},
	"once": {{
		File:     "raftfsm/proposer.go",
		Original: "b, position, err := n.proposer.add(",
		Mutated:  "proposal.ID = nil; b, position, err := n.proposer.add(",
	}},
	"cut": {{
		File:     "raftfsm/internal/fsm/checkpointer.go",
		Original: "cp.file.Write(a, keys)",
		Mutated: `cp.file.Write(&checkpoint.State{
			View:               cp.fsm.Applied.Load().View.WithPosition(a.View.Position()),
			Configuration:      a.Configuration,
			ConfigurationIndex: a.ConfigurationIndex,
		}, keys)`,
	}},
	"clock": {{
		File:     "raftfsm/leadership.go",
		Original: "base, since := n.fsm.Applied.Position().Now",
		Mutated:  "base, since := n.fsm.Applied.Position().Now + state.LeaderTime(time.Hour.Milliseconds())",
	}},
	"commit": {{
		File:     "raftfsm/transport/append_check.go",
		Original: "req.LeaderCommitIndex = min(",
		Mutated:  "_ = min(",
	}},
	"configuration": {{
		File:     "raftfsm/logstore/parallel.go",
		Original: "return s.IsLeading() && logs[0].Type == raft.LogConfiguration",
		Mutated:  "return false",
	}},
	"mixed": {{
		File:     "raftfsm/transport/append_check.go",
		Original: "index, term := req.PrevLogEntry,",
		Mutated:  "return nil; index, term := req.PrevLogEntry,",
	}, {
		File:     "raftfsm/transport/transport.go",
		Original: "return now != nil && (*now)() == term",
		Mutated:  "_ = now; return true",
	}},
}

// datanodeFaults must be found by examples/tsdb/chaos.
var datanodeFaults = map[string][]mutation.Edit{
	// A region leader acknowledges a write that an in-sync follower lacks.
	"in-sync": {{
		File:     "examples/tsdb/datanode/write_group.go",
		Original: "reached.replicationEnd = time.Now()",
		Mutated:  "reached.replicationEnd = time.Now(); if errors.Is(err, kit.ErrFollowerFailed) && out != nil { err = nil }",
	}},
	// A follower accepts writes from the region leader of an earlier epoch.
	"epoch": {{
		File:     "examples/tsdb/datanode/rows.go",
		Original: "var matched bool",
		Mutated:  "if own := r.State().LeaderEpoch; t.Epoch < own { route.LeaderEpoch = own + 1 }; var matched bool",
	}, {
		File:     "examples/tsdb/store/replay.go",
		Original: "if epoch < s.LeaderEpoch {",
		Mutated:  "if false {",
	}},
}
