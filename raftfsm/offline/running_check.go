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

// probeTimeout limits how long a member is asked whether it runs.
const probeTimeout = 2 * time.Second

// refuseIfClusterRuns returns an error if the running members are a majority of the cluster.
// Another incarnation of the cluster would end them forever, and discard what they have
// acknowledged. startable is a member that counts as running, or "". refuseIfClusterRuns also
// returns an error if a member runs in a later incarnation of the cluster.
func (m Member) refuseIfClusterRuns(found raftfsm.Found, startable string) error {
	var voters, live []string
	for _, old := range found.Members {
		if old.Voter {
			voters = append(voters, old.Record.GetId())
		}
	}
	responses, err := m.askMembers(found.Members, startable)
	if err != nil {
		return err
	}
	for _, resp := range responses {
		switch id := resp.GetMemberId(); {
		case resp.GetClusterId() != found.ClusterID:
		case resp.GetGeneration() > found.Generation:
			return fmt.Errorf("member %s says that cluster %d was already restored or recovered. Add a new member with an empty data folder to that cluster. "+
				"If that restore was a mistake, stop %s first", id, found.ClusterID, id)
		case resp.GetGeneration() == found.Generation && slices.Contains(voters, id):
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
	return fmt.Errorf("%s. If you want to give up their data, stop them first", msg)
}

// askMembers asks members for their histories, except one member. The result omits members that
// don't respond. If a member runs but can't be asked because of TLS, askMembers returns an error.
func (m Member) askMembers(members []raftfsm.Member, except string) ([]*peerpb.HistoryResponse, error) {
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
			response, err := peers.Ask(context.Background(), old.Record.GetRaftAddr(), request)
			switch {
			case err == nil:
				responses[i] = response.GetHistory()
			case peernet.Distrusted(err):
				errs[i] = fmt.Errorf("member %s seems to run at %s, but can't be asked: %w. Use the --peer-… flags of the other members, or stop it",
					old.Record.GetId(), old.Record.GetRaftAddr(), err)
			}
		})
	}
	asked.Wait()
	return slices.DeleteFunc(responses, func(a *peerpb.HistoryResponse) bool { return a == nil }), errors.Join(errs...)
}

// currentMembers returns the members that the running cluster has now. Some may have been added
// after the backup. The result is empty if no member of the backup responds.
func (m Member) currentMembers(found raftfsm.Found) []raftfsm.Member {
	responses, _ := m.askMembers(found.Members, "") // refuseIfClusterRuns reports members that can't be asked
	responses = slices.DeleteFunc(responses, func(a *peerpb.HistoryResponse) bool {
		return a.GetClusterId() != found.ClusterID || a.GetGeneration() < found.Generation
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

// isDialled reports whether one of the members has this member's address. If so, the others would
// dial it, learn of the new incarnation, and end.
func (m Member) isDialled(members []raftfsm.Member) bool {
	return slices.ContainsFunc(members, func(old raftfsm.Member) bool { return old.Record.GetRaftAddr() == m.RaftAddr })
}
