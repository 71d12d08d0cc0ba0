package raftfsm

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/statecheck"
)

// compareHashes regularly compares this member's states with the states of the others, until ctx
// ends.
func (n *Node) compareHashes(ctx context.Context) {
	for {
		n.compareOnce(ctx)
		select {
		case <-time.After(n.cfg.Timing.Compare):
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) compareOnce(ctx context.Context) {
	servers := n.configuration().Servers
	if len(servers) < 2 || n.Conflict() != nil { // a member with a conflict must stay, to report it
		n.stateCheck.Reset()
		return
	}
	// Ask the others first. By the time that this member looks at its own hashes, it may have
	// reached the indexes of the others.
	others := n.askHashes(ctx, servers)
	self := statecheck.Report{Member: n.cfg.MemberID, Build: n.build(), Hashes: n.fsm.Hashes()}
	voters := 0
	for _, s := range servers {
		if isVoter(s) {
			voters++
			self.Voter = self.Voter || string(s.ID) == self.Member
		}
	}
	if err := n.stateCheck.Compare(self, others, voters); err != nil {
		n.fail(fmt.Errorf("%w. This member would answer wrongly, so it stops. The cause is a fault in its hardware or in metasrv, "+
			"or a member was started on an older copy of its disk. "+
			"Keep its data folder %s, to find the cause. To replace the member, run metactl member remove %s, and add a new member with a "+
			"new id and an empty data folder", err, n.cfg.DataDir, n.cfg.MemberID))
	}
}

// Hashes has the hashes of a member's states.
type Hashes struct {
	// Index is the index of the present state. Hash is its hash.
	Index, Hash uint64
	// Earlier has the hashes of earlier states, by index.
	Earlier map[uint64]uint64
	// Build names the program. Only members that run the same program are sure to have the same
	// hashes.
	Build string
}

// Hashes returns the hashes of the present state and of some earlier states.
func (n *Node) Hashes() Hashes {
	latest := n.fsm.Hashes()
	h := Hashes{Earlier: make(map[uint64]uint64, len(latest)), Build: n.build()}
	for _, l := range latest {
		if l.Index >= h.Index {
			h.Index, h.Hash = l.Index, l.Sum
		}
		h.Earlier[l.Index] = l.Sum
	}
	delete(h.Earlier, h.Index)
	return h
}

// Split says how the members' states differ if no majority agrees on one. Otherwise it returns "".
func (n *Node) Split() string { return n.stateCheck.Split() }

// askHashes asks the other members for the hashes of their states. The result omits members that
// don't answer.
func (n *Node) askHashes(ctx context.Context, servers []raft.Server) []statecheck.Report {
	answers := make(chan statecheck.Report, len(servers))
	asked := 0
	for _, s := range servers {
		if string(s.ID) == n.cfg.MemberID {
			continue
		}
		asked++
		n.wg.Go(func() { answers <- n.askHash(ctx, s) })
	}
	var reports []statecheck.Report
	for range asked {
		if r := <-answers; r.Member != "" {
			reports = append(reports, r)
		}
	}
	return reports
}

// askHash asks a member for the hashes of its states. It returns the zero value if the member
// doesn't answer.
func (n *Node) askHash(ctx context.Context, s raft.Server) statecheck.Report {
	request := n.addressed(string(s.ID), &peerpb.Request{Request: &peerpb.Request_Hashes{Hashes: &peerpb.HashesRequest{}}})
	response, err := n.peers.Ask(ctx, string(s.Address), request)
	if err != nil || response.GetHashes() == nil {
		return statecheck.Report{}
	}
	report := statecheck.Report{Member: string(s.ID), Voter: isVoter(s), Build: response.GetHashes().GetBuild()}
	for _, h := range response.GetHashes().GetHashes() {
		report.Hashes = append(report.Hashes, statecheck.Hash{Index: h.GetIndex(), Sum: h.GetHash()})
	}
	return report
}

// answerHashes returns the hashes of this member's states to another member.
func (n *Node) answerHashes() *peerpb.Response {
	response := &peerpb.HashesResponse{Build: n.build()}
	for _, h := range n.fsm.Hashes() {
		response.Hashes = append(response.Hashes, &peerpb.StateHash{Index: h.Index, Hash: h.Sum})
	}
	return &peerpb.Response{Hashes: response}
}

// build names the program that this member runs. Another program may keep different records for the
// same commands.
func (n *Node) build() string {
	return fmt.Sprintf("%s/%d", n.cfg.Member.GetVersion(), n.cfg.CommandVersion)
}
