package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// probeTimeout limits each check of whether another member is running.
const probeTimeout = 2 * time.Second

// clusterRunsError means that the old cluster has a quorum.
type clusterRunsError struct {
	error
	live []string
}

// runningClusterWarnings returns a warning if the current members of the old cluster have a quorum.
func (m Member) runningClusterWarnings(found raftfsm.StateSummary, current []raftfsm.Member) []string {
	found.Members = current
	runs, ok := errors.AsType[*clusterRunsError](m.checkClusterIsDown(found, ""))
	if !ok {
		return nil
	}
	return []string{fmt.Sprintf("cluster %d still runs, on %s. If this restore replaces it, stop these members first. "+
		"For a copy beside it, empty %s, and restore again with --rehearsal. Otherwise the copy can take over the datanodes, "+
		"the shared store and the platform of the original", found.ClusterID, strings.Join(runs.live, ", "), m.DataDir)}
}

// checkClusterIsDown returns an error if the old cluster still has a quorum, or was already
// restored or recovered. Restoring over a live cluster would stop its members permanently and lose
// acknowledged writes. startable is the id of a stopped member that counts towards the quorum, or
// "".
func (m Member) checkClusterIsDown(found raftfsm.StateSummary, startable string) error {
	var voters, live []string
	for _, old := range found.Members {
		if old.Voter {
			voters = append(voters, old.Record.GetId())
		}
	}
	responses, err := m.probeMembers(found.Members, startable)
	if err != nil {
		return err
	}
	for _, resp := range responses {
		switch id := resp.GetMemberId(); {
		case resp.GetClusterId() != found.ClusterID || resp.GetRehearsal() != found.Rehearsal:
		case resp.GetGeneration() > found.Generation:
			return fmt.Errorf("member %s says that cluster %d was already restored or recovered. Add a new member with an empty data folder to that cluster. "+
				"If that restore was a mistake, stop %s first", id, found.ClusterID, id)
		case (resp.GetGeneration() == found.Generation || found.Rehearsal) && slices.Contains(voters, id):
			live = append(live, id)
		}
	}
	count := len(live)
	if slices.Contains(voters, startable) {
		count++
	}
	if len(live) == 0 || count < len(voters)/2+1 {
		return nil
	}
	msg := fmt.Sprintf("cluster %d is not lost: of its %d voters, these are running: %s. If it were restored or recovered, they would end for ever, and the data that only they have would be lost",
		found.ClusterID, len(voters), strings.Join(live, ", "))
	if startable != "" {
		msg += fmt.Sprintf(". Start member %s with its data folder: together they are a majority", startable)
	}
	return &clusterRunsError{fmt.Errorf("%s. If you want to give up their data, stop them first", msg), live}
}

// probeMembers asks the given members for their cluster id and generation, skipping the member with
// the given id. It omits members that don't respond. It returns an error for a TLS failure, because
// that member may be running.
func (m Member) probeMembers(members []raftfsm.Member, except string) ([]*peerpb.HistoryResponse, error) {
	network := m.Network
	if network == nil {
		network = peernet.TCP{}
	}
	peers := peernet.NewClient(func(ctx context.Context, addr string) (net.Conn, error) { return peernet.DialPeer(ctx, network, addr) }, probeTimeout)
	defer peers.Close()
	request := &peerpb.Request{Request: &peerpb.Request_History{History: &peerpb.HistoryRequest{MemberId: m.ID}}}
	responses, errs := make([]*peerpb.HistoryResponse, len(members)), make([]error, len(members))
	var asked sync.WaitGroup
	for i, old := range members {
		if old.Record.GetId() == except {
			continue
		}
		asked.Go(func() {
			response, err := peers.Call(context.Background(), old.Record.GetRaftAddr(), request)
			switch {
			case err == nil:
				responses[i] = response.GetHistory()
			case peernet.IsTLSError(err):
				errs[i] = fmt.Errorf("member %s seems to run at %s, but can't be asked: %w. Use the --peer-… flags of the other members, or stop it",
					old.Record.GetId(), old.Record.GetRaftAddr(), err)
			}
		})
	}
	asked.Wait()
	return slices.DeleteFunc(responses, func(a *peerpb.HistoryResponse) bool { return a == nil }), errors.Join(errs...)
}

// currentMembers asks the members listed in the backup for the current membership, which may have
// changed since. It returns nil if none responds.
func (m Member) currentMembers(found raftfsm.StateSummary) []raftfsm.Member {
	responses, _ := m.probeMembers(found.Members, "") // checkClusterIsDown reports members that can't be asked
	responses = slices.DeleteFunc(responses, func(a *peerpb.HistoryResponse) bool {
		return a.GetClusterId() != found.ClusterID || a.GetRehearsal() || a.GetGeneration() < found.Generation
	})
	if len(responses) == 0 {
		return nil
	}
	latest := slices.MaxFunc(responses, func(a, b *peerpb.HistoryResponse) int {
		return cmp.Or(cmp.Compare(a.GetGeneration(), b.GetGeneration()), cmp.Compare(a.GetAppliedIndex(), b.GetAppliedIndex()))
	})
	var members []raftfsm.Member
	for _, s := range latest.GetMembers() {
		members = append(members, raftfsm.Member{Record: &storagepb.MemberRecord{Id: s.Id, RaftAddr: s.RaftAddr}, Voter: s.Voter})
	}
	return members
}

// reusesAddressOf reports whether m has the same raft address as one of the given old members. If
// so, the old members would connect to m, detect the restore, and shut down.
func (m Member) reusesAddressOf(members []raftfsm.Member) bool {
	return slices.ContainsFunc(members, func(old raftfsm.Member) bool { return old.Record.GetRaftAddr() == m.RaftAddr })
}
