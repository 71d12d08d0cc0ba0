package raftfsm

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/shell"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/internal/statecheck"
)

// hashExchange exchanges state hashes with the other members, for package statecheck to compare.
type hashExchange struct {
	cfg         *Config
	fsm         *fsm.FSM
	checker     *statecheck.Checker
	life        *lifecycle
	self        *localMember
	group       *raftGroup
	peers       *peerClient
	commitGuard *commitGuard
}

// run periodically compares this member's state hashes with the other members' hashes, until ctx is
// done.
func (hx *hashExchange) run(ctx context.Context) {
	for {
		hx.compareOnce(ctx)
		select {
		case <-time.After(hx.cfg.Timing.Compare):
		case <-ctx.Done():
			return
		}
	}
}

func (hx *hashExchange) compareOnce(ctx context.Context) {
	servers := hx.group.configuration().Servers
	if len(servers) < 2 || hx.commitGuard.conflictError() != nil { // a hash mismatch must not stop a member that reports a log conflict
		hx.checker.Reset()
		return
	}
	// Fetch the remote hashes first. Hashes are only comparable at equal log indexes, and this
	// order gives this member more time to reach the peers' indexes.
	others := hx.fetchPeerHashes(ctx, servers)
	self := statecheck.Report{Member: hx.cfg.MemberID, Build: hx.buildID(), Hashes: hx.fsm.Hashes()}
	voters := 0
	for _, s := range servers {
		if isVoter(s) {
			voters++
			self.Voter = self.Voter || string(s.ID) == self.Member
		}
	}
	if err := hx.checker.Compare(self, others, voters); err != nil {
		hx.life.fail(fmt.Errorf("%w. This member would serve wrong data, so it stops. The cause is a fault in its hardware or in metasrv, "+
			"or a member was started on an older copy of its disk. "+
			"Keep its data folder %s, to find the cause. To replace the member, run metactl member remove %s, and add a new member with a "+
			"new id and an empty data folder", err, hx.cfg.DataDir, shell.Arg(hx.cfg.MemberID)))
	}
}

// Hashes holds a member's state hashes at recent log indexes.
type Hashes struct {
	// Index is the applied index. Hash is the state hash at that index.
	Index, Hash uint64
	// Earlier maps earlier log indexes to their state hashes.
	Earlier map[uint64]uint64
	// Build identifies the member's release and command version. Hashes are only guaranteed to
	// match between equal builds.
	Build string
}

// localHashes returns this member's state hashes at the applied index and at some earlier log
// indexes.
func (hx *hashExchange) localHashes() Hashes {
	latest := hx.fsm.Hashes()
	h := Hashes{Earlier: make(map[uint64]uint64, len(latest)), Build: hx.buildID()}
	for _, l := range latest {
		if l.Index >= h.Index {
			h.Index, h.Hash = l.Index, l.Sum
		}
		h.Earlier[l.Index] = l.Sum
	}
	delete(h.Earlier, h.Index)
	return h
}

// fetchPeerHashes asks the other members for the hashes of their states. The result omits members
// that don't respond.
func (hx *hashExchange) fetchPeerHashes(ctx context.Context, servers []raft.Server) []statecheck.Report {
	responses := make(chan statecheck.Report, len(servers))
	asked := 0
	for _, s := range servers {
		if string(s.ID) == hx.cfg.MemberID {
			continue
		}
		asked++
		hx.life.wg.Go(func() { responses <- hx.fetchHashesFrom(ctx, s) })
	}
	var reports []statecheck.Report
	for range asked {
		if r := <-responses; r.Member != "" {
			reports = append(reports, r)
		}
	}
	return reports
}

// fetchHashesFrom fetches the state hashes of s. It returns the zero value if s doesn't respond.
func (hx *hashExchange) fetchHashesFrom(ctx context.Context, s raft.Server) statecheck.Report {
	request := hx.self.withRecipient(string(s.ID), &peerpb.Request{Request: &peerpb.Request_Hashes{Hashes: &peerpb.HashesRequest{}}})
	response, err := hx.peers.client.Call(ctx, string(s.Address), request)
	if err != nil || response.GetHashes() == nil {
		return statecheck.Report{}
	}
	report := statecheck.Report{Member: string(s.ID), Voter: isVoter(s), Build: response.GetHashes().GetBuild()}
	for _, h := range response.GetHashes().GetHashes() {
		report.Hashes = append(report.Hashes, statecheck.Hash{Index: h.GetIndex(), Sum: h.GetHash()})
	}
	return report
}

// hashesResponse returns the response to another member's request for state hashes.
func (hx *hashExchange) hashesResponse() *peerpb.Response {
	response := &peerpb.HashesResponse{Build: hx.buildID()}
	for _, h := range hx.fsm.Hashes() {
		response.Hashes = append(response.Hashes, &peerpb.StateHash{Index: h.Index, Hash: h.Sum})
	}
	return &peerpb.Response{Hashes: response}
}

// buildID returns this member's release and command version. Different builds may store different
// records for the same commands, so their hashes can differ.
func (hx *hashExchange) buildID() string {
	return fmt.Sprintf("%s/%d", hx.cfg.Member.GetVersion(), hx.cfg.CommandVersion)
}
