package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// standingInterval is how often a member asks the others whether it is still a member of the
// cluster. A removed member has to ask, because nobody speaks to it.
const standingInterval = 2 * time.Second

// EndedError says why a member must not run again: its cluster goes on without it.
type EndedError string

func (e EndedError) Error() string { return string(e) }

// watchStanding ends this member when the cluster goes on without it. On the metasrv leader, it
// also makes sure that the ids of removed members are recorded.
func (n *Node) watchStanding(ctx context.Context) {
	ticker := time.NewTicker(standingInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if !n.admitted.Load() {
			continue
		}
		if l, leads := n.Leadership(); leads {
			n.rememberRemoved(ctx, l)
		}
		if err := n.checkStanding(ctx); err != nil {
			if failed := n.editFile(func(f *memberFile) { f.Ended = err.Error() }); failed != nil {
				err = errors.Join(err, failed)
			}
			n.fail(err)
			return
		}
	}
}

// checkStanding returns an error if another member says that the cluster goes on without this one.
func (n *Node) checkStanding(ctx context.Context) error {
	witnesses := n.witnesses()
	var strangers []Stranger
	var reported []string
	for i, answer := range n.askHistories(ctx, witnesses) {
		if err := n.judgeStanding(answer); err != nil {
			return err
		}
		for _, m := range answer.GetMembers() {
			if answer.GetClusterId() == n.identity().Cluster && answer.GetAppliedIndex() > n.fsm.Applied.Index() {
				reported = append(reported, m.GetRaftAddr())
			}
		}
		if s := witnesses[i]; answer != nil && s.ID != "" && n.isStranger(s, answer) {
			stranger := Stranger{At: s, ID: answer.GetMemberId()}
			if n.isOtherCluster(answer.GetClusterId()) {
				stranger.Cluster = answer.GetClusterId()
			}
			strangers = append(strangers, stranger)
		}
	}
	n.strangers.Store(&strangers)
	n.reportedAddrs.Store(&reported)
	return nil
}

// Stranger is a process that answers at the raft address of another member.
type Stranger struct {
	// At is the member that should answer.
	At Server
	// ID is the member id of the process. Cluster is its cluster if that is another one, or else 0.
	ID      string
	Cluster uint64
}

// witnesses returns the members to ask, which are all other members. A member that was added but
// has no state yet doesn't know them. It asks its acquaintances, because it may have been removed
// already.
func (n *Node) witnesses() []Server {
	var others []Server
	servers := n.configuration().Servers
	for _, s := range servers {
		if string(s.ID) != n.cfg.MemberID {
			others = append(others, Server{ID: string(s.ID), RaftAddr: string(s.Address)})
		}
	}
	if len(servers) == 0 {
		for _, addr := range n.acquaintances() {
			others = append(others, Server{RaftAddr: addr})
		}
	}
	return others
}

func (n *Node) judgeStanding(answer *peerpb.HistoryResponse) error {
	own, witness := n.identity(), answer.GetMemberId()
	switch {
	case answer.GetClusterId() == 0 || answer.GetClusterId() != own.Cluster:
		return nil
	case answer.GetIncarnation() != own.Incarnation:
		if answer.GetGeneration() <= machine.Cluster(&n.fsm.Applied).GetGeneration() {
			return nil
		}
		return EndedError(fmt.Sprintf("member %s says that cluster %d was restored or recovered without member %s, so the state of this member is outdated. "+
			"Keep its data folder until you are sure that no data is missing. Then add a new member: %s",
			witness, own.Cluster, n.cfg.MemberID, n.howToJoin()))
	case answer.GetRemoved():
		return n.errRemoved(witness)
	}
	return nil
}

// errRemoved returns the error for a member that was removed from the cluster.
func (n *Node) errRemoved(witness string) error {
	return EndedError(fmt.Sprintf("member %s was removed from the cluster (says member %s), and its id can't be used again. "+
		"Its data folder %s is no longer needed. To run a new member on this machine: %s",
		n.cfg.MemberID, witness, n.cfg.DataDir, n.howToJoin()))
}

// checkAddress returns an error if the other members dial this member at another address than it
// advertises.
func (n *Node) checkAddress() error {
	configuration := n.configuration()
	own, found := findServer(configuration, n.cfg.MemberID)
	if !found || n.adoptAddress(string(own.Address)) {
		return nil
	}
	if len(configuration.Servers) < 2 {
		return n.moveAlone(string(own.Address))
	}
	others := n.witnesses()
	answered := false
	for _, answer := range n.askHistories(n.ctx, others) {
		if answer.GetClusterId() != n.identity().Cluster || answer.GetMemberId() == n.cfg.MemberID {
			continue // no answer, another cluster, or this member itself at another one's old address
		}
		if answer.GetRaftAddr() == n.raftAddr() {
			return nil // the address was changed while this member was down
		}
		answered = true
	}
	if !answered {
		return n.errLost(string(own.Address), others)
	}
	return fmt.Errorf("the cluster knows member %s at %s, but the member advertises the address %s. Start it with the address that the cluster knows, "+
		"or change the address in the cluster first: metactl member update %s --raft-addr %s",
		own.ID, own.Address, n.raftAddr(), own.ID, n.raftAddr())
}

// errLost returns the error for a member with a new address that finds none of the others. known is
// its address in the configuration.
func (n *Node) errLost(known string, others []Server) error {
	at, all := make([]string, len(others)), []string{n.cfg.MemberID + "=" + n.raftAddr()}
	for i, s := range others {
		at[i] = s.ID + " at " + s.RaftAddr
		if cause := n.tlsError(s.RaftAddr); cause != nil {
			at[i] += " (" + cause.Error() + ")"
		}
		all = append(all, s.ID+"=HOST:PORT")
	}
	return fmt.Errorf("member %s was at %s, but advertises the address %s, and no other member answers where this one knows it: %s. "+
		"If the others have new addresses, too, tell this member all of them: metasrv set-addresses --member-id %s --data-dir %s --members %s. "+
		"Otherwise start the others first, or this member at its earlier address",
		n.cfg.MemberID, known, n.raftAddr(), strings.Join(at, ", "), n.cfg.MemberID, n.cfg.DataDir, strings.Join(all, ","))
}

// rememberRemoved records removals that are not recorded yet. A removal lacks its record if the
// metasrv leader ended between the two steps.
func (n *Node) rememberRemoved(ctx context.Context, l Leadership) {
	// Read the records before the configuration. A member publishes its record after it was added.
	// So if the configuration lacks a member that has a record, the member was removed.
	var records []*storagepb.MemberRecord
	n.Glance(func(v state.View) { records = machine.Members(v) })
	configuration := n.configuration()
	for _, record := range records {
		if _, member := findServer(configuration, record.GetId()); member {
			continue
		}
		if err := n.forget(ctx, record.GetId(), record.GetRaftAddr(), l.Term); err != nil {
			n.log.Warn("the removal of a member is not recorded yet", "removed", record.GetId(), "error", err)
		}
	}
}

// forget records that a member was removed. term is the term in which that was decided, or 0 for
// any.
func (n *Node) forget(ctx context.Context, id, raftAddr string, term uint64) error {
	_, err := n.Propose(ctx, state.Proposal{
		Kind:        storagepb.CommandKind_COMMAND_KIND_REMOVE_MEMBER,
		Payload:     &storagepb.RemoveMember{Id: id, RaftAddr: raftAddr, WallTimeMs: time.Now().UnixMilli()},
		PlannedTerm: term,
	})
	return err
}
