package raftfsm

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// patientLooks is the number of unanswered checks in a row after which a voter counts as silent.
const patientLooks = 3

// memberReport is what a member has last said of itself.
type memberReport struct {
	id    string
	voter bool
	level disk.Level
	// missed is the number of checks in a row that the member has not answered.
	missed int
	// notReady is why clients should not use the member.
	notReady string
	// notices are what somebody should look at there.
	notices []string
	// ample says that the member has disk space to spare.
	ample bool
	// answered says that the member has answered at all. report is nil if it runs an earlier
	// release.
	answered bool
	report   *peerpb.MemberReport
}

// isReady reports whether the member has just answered that it is ready.
func (r memberReport) isReady() bool { return r.answered && r.missed == 0 && r.notReady == "" }

// fresh returns the member's report, or nil if the member is silent.
func (r memberReport) fresh() *peerpb.MemberReport {
	if r.missed >= patientLooks {
		return nil
	}
	return r.report
}

// memberReports has the last reports of the other members, by their ids. It is empty unless this
// member leads.
type memberReports struct {
	latest atomic.Pointer[map[raft.ServerID]memberReport]
}

// of returns the last report of another member. It is empty if there is none.
func (r *memberReports) of(id raft.ServerID) memberReport {
	if latest := r.latest.Load(); latest != nil {
		return (*latest)[id]
	}
	return memberReport{}
}

// watchMembers asks the members for their reports while this member leads, or knows no metasrv
// leader. It runs until ctx ends.
func (n *Node) watchMembers(ctx context.Context) {
	ticker := time.NewTicker(disk.LookInterval)
	defer ticker.Stop()
	known := map[raft.ServerID]*memberReport{}
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if _, leader := n.raft.LeaderWithID(); leader != "" && string(leader) != n.cfg.MemberID {
			n.majoritySpace.shortage.Store(nil)
			n.reports.latest.Store(nil)
			clear(known)
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, disk.LookInterval)
		reports := n.askReports(bounded, known)
		cancel()
		if ctx.Err() == nil {
			n.noteMajoritySpace(shortageOf(ofVoters(reports)))
			n.noteReports(reports)
		}
	}
}

// askReports asks the members for their reports. Only the metasrv leader asks non-voters. A member
// that doesn't answer keeps its last report.
func (n *Node) askReports(ctx context.Context, known map[raft.ServerID]*memberReport) []memberReport {
	asked, leads := n.voters(), n.raft.State() == raft.Leader
	if leads {
		asked = n.configuration().Servers
	}
	// Without a leader, the members aren't ready. A new leader must not remember that.
	answers := n.askMembers(ctx, asked, leads)
	var reports []memberReport
	for _, s := range asked {
		v := known[s.ID]
		if v == nil {
			v = &memberReport{id: string(s.ID)}
			known[s.ID] = v
		}
		v.voter = isVoter(s)
		answer, answered := answers[s.ID]
		switch {
		case v.id == n.cfg.MemberID:
			v.level = n.disk.Level()
		case answered:
			v.level, v.missed = toldSpace(answer), 0
			v.notReady, v.notices = answer.GetNotReady(), answer.GetNotices()
			v.ample, v.answered, v.report = answer.GetHasSpace(), leads, answer.GetReport()
		default:
			v.missed++
		}
		reports = append(reports, *v)
	}
	return reports
}

// ofVoters returns the reports of the members that vote.
func ofVoters(reports []memberReport) []memberReport {
	return slices.DeleteFunc(slices.Clone(reports), func(r memberReport) bool { return !r.voter })
}

// noteReports keeps the reports of the other members while this member leads.
func (n *Node) noteReports(reports []memberReport) {
	if n.raft.State() != raft.Leader {
		n.reports.latest.Store(nil)
		return
	}
	others := make(map[raft.ServerID]memberReport, len(reports))
	for _, v := range reports {
		if v.id != n.cfg.MemberID {
			others[raft.ServerID(v.id)] = v
		}
	}
	n.reports.latest.Store(&others)
}

// askMembers asks the other members in a list at once for their term. Their answers include their
// disk space, and with readiness also whether they are ready, their notices and their reports. The
// result omits members that don't answer.
func (n *Node) askMembers(ctx context.Context, members []raft.Server, readiness bool) map[raft.ServerID]*peerpb.TermResponse {
	others, _ := othersToAsk(members, n.cfg.MemberID)
	type answer struct {
		id   raft.ServerID
		term *peerpb.TermResponse
	}
	answers := make(chan answer, len(others))
	for _, s := range others {
		n.wg.Go(func() {
			request := n.termRequest(string(s.ID))
			request.GetTerm().Readiness = readiness
			response, err := n.peers.Ask(ctx, string(s.Address), request)
			if err != nil {
				answers <- answer{id: s.ID}
				return
			}
			answers <- answer{s.ID, response.GetTerm()}
		})
	}
	told := make(map[raft.ServerID]*peerpb.TermResponse, len(others))
	for range others {
		if a := <-answers; a.term != nil {
			told[a.id] = a.term
		}
	}
	return told
}
