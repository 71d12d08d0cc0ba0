package raftfsm

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
)

// addressOverrideCheckInterval is how often a member checks whether its address overrides have
// reached the raft configuration.
const addressOverrideCheckInterval = time.Second

// addressUpdater handles changed raft addresses. It validates this member's address at startup, and
// commits address overrides to the raft configuration.
type addressUpdater struct {
	id         string
	dataDir    string
	log        *slog.Logger
	applied    *fsm.AppliedState
	life       *lifecycle
	storage    *storage
	self       *localMember
	overrides  *addressOverrides
	group      *raftGroup
	peers      *peerClient
	leader     *leaderState
	catchUp    *catchUpTracker
	members    *membership
	bootstrap  *bootstrapper
	duplicates *duplicateDetector
}

// updateSoleMemberAddress adds an address override when the sole member of a cluster starts at a
// new address. The raft configuration must be corrected, because members added later dial the
// address stored there.
func (rl *addressUpdater) updateSoleMemberAddress(from string) error {
	if err := rl.duplicates.checkNoDuplicateAt(from); err != nil {
		return err
	}
	known, err := rl.storage.loggedConfigurations()
	if err != nil {
		return err
	}
	id, to := rl.id, rl.self.raftAddr()
	moved := addressOverrideMap{id: {From: addressesOf(known, id, to), To: to}}
	return rl.overrides.setOwnOverride(moved, from)
}

// run commits the address overrides to the raft configuration and deletes them. It returns when
// none are left.
func (rl *addressUpdater) run(ctx context.Context) {
	silent := make(map[string]bool) // members already logged as unresponsive
	for len(rl.overrides.current()) > 0 && ctx.Err() == nil {
		if _, leads := rl.leader.current(); leads {
			rl.commitAddresses(ctx, silent)
		}
		if err := rl.pruneOverrides(); err != nil {
			rl.log.Warn("the earlier addresses of members could not be removed yet", "error", err)
		}
		sleep.For(ctx, addressOverrideCheckInterval)
	}
}

// pruneOverrides deletes the address overrides that the applied configuration has made obsolete. It
// does nothing until this member has caught up, because its configuration may be stale or missing
// before that.
func (rl *addressUpdater) pruneOverrides() error {
	if !rl.catchUp.hasCaughtUp() {
		return nil
	}
	configuration, _ := rl.applied.Configuration()
	return rl.overrides.retain(func(m addressOverrideMap) addressOverrideMap { return m.notYetAppliedTo(configuration) })
}

// commitAddresses updates the raft configuration for each member that responds at its new address.
// An update fails, and is retried later, while another member is still configured with that
// address. Only the metasrv leader calls it.
func (rl *addressUpdater) commitAddresses(ctx context.Context, silent map[string]bool) {
	for id, moved := range rl.overrides.current() {
		if id != rl.id && rl.peers.fetchClusterInfo(ctx, moved.To).GetMemberId() != id {
			if !silent[id] {
				rl.log.Warn("a member does not answer at its new address. If the address is wrong, correct it: metactl member update",
					"moved", id, "raft_addr", moved.To)
			}
			silent[id] = true
			continue
		}
		if err := rl.commitAddress(ctx, id, moved); err != nil {
			rl.log.Debug("the new address of a member is not committed yet", "moved", id, "raft_addr", moved.To, "error", err)
		}
	}
}

func (rl *addressUpdater) commitAddress(ctx context.Context, id string, moved addressOverride) error {
	ctx, cancel := context.WithTimeout(ctx, configChangeTimeout)
	defer cancel()
	c, unlock, err := rl.members.beginChange(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	applied, _ := rl.applied.Configuration()
	s, found := findServer(applied, id)
	if !found || !slices.Contains(moved.From, string(s.Address)) {
		return nil
	}
	_, err = c.commit(ctx, MemberChangeOptions{}, func(prev uint64) raft.IndexFuture { return rl.members.setAddress(s, moved.To, prev) })
	if err == nil {
		rl.log.Info("raft address of a moved member changed", "moved", id, "from", string(s.Address), "raft_addr", moved.To)
	}
	return err
}

// checkAddress returns an error if this member's advertised address differs from its address in the
// cluster's raft configuration.
func (rl *addressUpdater) checkAddress() error {
	configuration := rl.group.configuration()
	own, found := findServer(configuration, rl.id)
	if !found || rl.self.adoptAddressIfOwn(string(own.Address)) {
		return nil
	}
	if len(configuration.Servers) < 2 {
		return rl.updateSoleMemberAddress(string(own.Address))
	}
	others := rl.bootstrap.knownPeers()
	responded := false
	for _, resp := range rl.peers.fetchClusterInfos(rl.life.ctx, others) {
		if resp.GetClusterId() != rl.self.identity().Cluster || resp.GetMemberId() == rl.id {
			continue // no response, a different cluster, or a response from this member itself
		}
		if resp.GetRaftAddr() == rl.self.raftAddr() {
			return nil // the address was changed while this member was down
		}
		responded = true
	}
	if !responded {
		return rl.errPeersUnreachable(string(own.Address), others)
	}
	return fmt.Errorf("the cluster knows member %s at %s, but the member advertises the address %s. Start it with the address that the cluster knows, "+
		"or change the address in the cluster first: metactl member update %s",
		own.ID, own.Address, rl.self.raftAddr(), memberArgs(string(own.ID), rl.self.raftAddr()))
}

// errPeersUnreachable returns the error for a member that has a new address and can't reach any
// peer. configuredAddr is its address in the raft configuration.
func (rl *addressUpdater) errPeersUnreachable(configuredAddr string, others []Server) error {
	at, all := make([]string, len(others)), []string{rl.id + "=" + rl.self.raftAddr()}
	for i, s := range others {
		at[i] = s.ID + " at " + s.RaftAddr
		if cause := rl.peers.tlsError(s.RaftAddr); cause != nil {
			at[i] += " (" + cause.Error() + ")"
		}
		all = append(all, s.ID+"=HOST:PORT")
	}
	return fmt.Errorf("member %s was at %s, but advertises the address %s, and no other member answers where this one knows it: %s. "+
		"If the others have new addresses, too, tell this member all of them: metasrv set-addresses --member-id %s --data-dir %s --members %s. "+
		"Otherwise start the others first, or this member at its earlier address",
		rl.id, configuredAddr, rl.self.raftAddr(), strings.Join(at, ", "), shell.Quote(rl.id), shell.Quote(rl.dataDir), shell.Quote(strings.Join(all, ",")))
}
