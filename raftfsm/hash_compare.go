package raftfsm

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Members that have executed the same entries have the same state, unless their hardware or metasrv
// has a fault. Each member asks all others for the hashes of their states, and judges itself. A
// member that a majority contradicts ends, because its answers would be wrong. If no majority
// agrees, nobody can tell which state is right. Then no member accepts writes as the metasrv
// leader, while reads go on.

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
		n.noteSplit(nil)
		return
	}
	// Ask the others first. By the time that this member looks at its own hashes, it may have
	// reached the indexes of the others.
	others := n.askHashes(ctx, servers)
	self := hashReport{member: n.cfg.MemberID, build: n.build(), hashes: n.fsm.latestHashes()}
	voters := 0
	for _, s := range servers {
		if isVoter(s) {
			voters++
			self.voter = self.voter || string(s.ID) == self.member
		}
	}
	c := judge(self, others, voters)
	if c.compared > 0 {
		n.compared.Store(c.compared)
	}
	if c.wrong != "" {
		n.fail(fmt.Errorf("%s. This member would answer wrongly, so it stops. The cause is a fault in its hardware or in metasrv, "+
			"or a member was started on an older copy of its disk. "+
			"Keep its data folder %s, to find the cause. To replace the member, run metactl member remove %s, and add a new member with a "+
			"new id and an empty data folder", c.wrong, n.cfg.DataDir, n.cfg.MemberID))
		return
	}
	n.noteSplit(c.splitAfter(n.split.Load(), voters))
}

// noteSplit refuses writes if s is not nil, and allows them otherwise.
func (n *Node) noteSplit(s *split) {
	was := n.split.Swap(s)
	switch {
	case s == nil && was != nil:
		n.log.Info("a majority of the members agrees on the state again, so writes are accepted")
	case s != nil && was == nil:
		n.log.Error("writes are refused, because the members have different states and no majority agrees on one. Keep all data folders. Save a snapshot of each "+
			"member, find out which one is right, and restore it", "cause", s.cause)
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
	latest := n.fsm.latestHashes()
	h := Hashes{Earlier: make(map[uint64]uint64, len(latest)), Build: n.build()}
	for _, l := range latest {
		if l.index >= h.Index {
			h.Index, h.Hash = l.index, l.hash
		}
		h.Earlier[l.index] = l.hash
	}
	delete(h.Earlier, h.Index)
	return h
}

// Split says how the members' states differ if no majority agrees on one. Otherwise it returns "".
func (n *Node) Split() string {
	if s := n.split.Load(); s != nil {
		return s.cause
	}
	return ""
}

// requireAgreement returns ErrStatesDiffer while nobody can tell which member has the right state.
// It still allows changes of the members' records, because an operator repairs the cluster by
// removing and adding members.
func (n *Node) requireAgreement(kind storagepb.CommandKind) error {
	split := n.Split()
	if split == "" || kind == storagepb.CommandKind_COMMAND_KIND_REMOVE_MEMBER || kind == storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER {
		return nil
	}
	return metasrv.ErrStatesDiffer.With("writes are refused, but reads still work: %s. Keep all data folders. Save a snapshot of each member, "+
		"find out which one is right, and restore it", split)
}

// askHashes asks the other members for the hashes of their states. The result omits members that
// don't answer.
func (n *Node) askHashes(ctx context.Context, servers []raft.Server) []hashReport {
	answers := make(chan hashReport, len(servers))
	asked := 0
	for _, s := range servers {
		if string(s.ID) == n.cfg.MemberID {
			continue
		}
		asked++
		n.wg.Go(func() { answers <- n.askHash(ctx, s) })
	}
	var reports []hashReport
	for range asked {
		if r := <-answers; r.member != "" {
			reports = append(reports, r)
		}
	}
	return reports
}

// askHash asks a member for the hashes of its states. It returns the zero value if the member
// doesn't answer.
func (n *Node) askHash(ctx context.Context, s raft.Server) hashReport {
	request := n.addressed(string(s.ID), &peerpb.Request{Request: &peerpb.Request_Hashes{Hashes: &peerpb.HashesRequest{}}})
	response, err := n.peers.Ask(ctx, string(s.Address), request)
	if err != nil || response.GetHashes() == nil {
		return hashReport{}
	}
	report := hashReport{member: string(s.ID), voter: isVoter(s), build: response.GetHashes().GetBuild()}
	for _, h := range response.GetHashes().GetHashes() {
		report.hashes = append(report.hashes, stateHash{index: h.GetIndex(), hash: h.GetHash()})
	}
	return report
}

// answerHashes returns the hashes of this member's states to another member.
func (n *Node) answerHashes() *peerpb.Response {
	response := &peerpb.HashesResponse{Build: n.build()}
	for _, h := range n.fsm.latestHashes() {
		response.Hashes = append(response.Hashes, &peerpb.StateHash{Index: h.index, Hash: h.hash})
	}
	return &peerpb.Response{Hashes: response}
}

// build names the program that this member runs. Another program may keep different records for the
// same commands.
func (n *Node) build() string {
	return fmt.Sprintf("%s/%d", n.cfg.Member.GetVersion(), n.cfg.CommandVersion)
}
