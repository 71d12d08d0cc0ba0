package raftfsm

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/raftlog"
	"github.com/metasrv/metasrv/raftfsm/transport"
)

// raftGroup holds the raft instance and its transport, and provides helpers to read the raft
// configuration.
type raftGroup struct {
	log       *slog.Logger
	applied   *fsm.AppliedState
	store     *logstore.Store
	overrides *addressOverrides

	// Node.open sets raft, mux, trans, logCache and logger. Peer request handlers must not use raft
	// until lifecycle.started is closed.
	raft  *raft.Raft
	mux   *peernet.Mux
	trans *transport.Transport
	// logCache is a write-through cache between raft and store.
	logCache *logstore.Cache
	logger   *raftlog.Logger
	// reloadMu is held while raft's settings are reloaded.
	reloadMu sync.Mutex
}

// reloadConfig applies change to raft's runtime settings (raft.ReloadableConfig).
func (rg *raftGroup) reloadConfig(change func(*raft.ReloadableConfig)) {
	rg.reloadMu.Lock()
	defer rg.reloadMu.Unlock()
	c := rg.raft.ReloadableConfig()
	change(&c)
	if err := rg.raft.ReloadConfig(c); err != nil {
		rg.log.Warn("raft has refused new settings", "error", err)
	}
}

func (rg *raftGroup) publishedRecord(id string) (*storagepb.MemberRecord, bool) {
	return machine.Member(rg.applied, id)
}

// configurationIndex implements Node.ConfigurationIndex.
func (rg *raftGroup) configurationIndex() uint64 {
	_, index := rg.applied.Configuration()
	return index
}

// replicatesTo reports whether this member is the leader of term and id is in its raft
// configuration.
func (rg *raftGroup) replicatesTo(id raft.ServerID, term uint64) bool {
	if rg.raft.State() != raft.Leader || rg.raft.CurrentTerm() != term {
		return false
	}
	return slices.ContainsFunc(rg.configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}

// isNonvoter reports whether a member belongs to the cluster and doesn't vote.
func (rg *raftGroup) isNonvoter(id raft.ServerID) bool {
	return slices.ContainsFunc(rg.configuration().Servers, func(s raft.Server) bool { return s.ID == id && !isVoter(s) })
}

// commitIndex returns raft's commit index, capped at the last entry on the local disk. The cap is
// safe for reads, because later entries have not been reported as committed to any client or
// member.
func (rg *raftGroup) commitIndex() uint64 { return rg.store.CapToDurable(rg.raft.CommitIndex()) }

// configuration returns raft's latest configuration, with the address overrides applied.
func (rg *raftGroup) configuration() raft.Configuration {
	return rg.overrides.current().applyTo(rg.raft.GetConfiguration().Configuration())
}

// memberRecord returns the published record of server. If there is none, it returns a record with
// only the id and raft address.
func (rg *raftGroup) memberRecord(server raft.Server) *storagepb.MemberRecord {
	if record, ok := rg.publishedRecord(string(server.ID)); ok {
		return record
	}
	return &storagepb.MemberRecord{Id: string(server.ID), RaftAddr: string(server.Address)}
}

// voters returns the members that vote.
func (rg *raftGroup) voters() []raft.Server {
	var voters []raft.Server
	for _, s := range rg.configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s)
		}
	}
	return voters
}

// voterIDs returns the ids of the members that vote.
func (rg *raftGroup) voterIDs() (ids []string) {
	for _, s := range rg.voters() {
		ids = append(ids, string(s.ID))
	}
	return ids
}

// dialPeer opens a connection for requests that are not raft messages.
func (rg *raftGroup) dialPeer(ctx context.Context, addr string) (net.Conn, error) {
	return rg.mux.DialPeer(ctx, addr)
}
