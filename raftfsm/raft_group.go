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

// raftGroup has the raft instance with its transport, and reads raft's configuration of members.
type raftGroup struct {
	log       *slog.Logger
	applied   *fsm.Applied
	store     *logstore.Store
	overrides *addressOverrides

	// Node.open sets the fields up to logger. Handlers of other members' requests must not use raft
	// before lifecycle.started is closed.
	raft  *raft.Raft
	mux   *peernet.Mux
	trans *transport.Transport
	// logCache is a cache in front of store. Raft reads and writes the log through both.
	logCache *logstore.Cache
	logger   *raftlog.Logger
	// reloadMu is held while raft's settings are reloaded.
	reloadMu sync.Mutex
}

// reload changes the part of raft's configuration that may change while raft runs.
func (rg *raftGroup) reload(change func(*raft.ReloadableConfig)) {
	rg.reloadMu.Lock()
	defer rg.reloadMu.Unlock()
	c := rg.raft.ReloadableConfig()
	change(&c)
	if err := rg.raft.ReloadConfig(c); err != nil {
		rg.log.Warn("raft has refused a new election timeout", "error", err)
	}
}

func (rg *raftGroup) publishedMember(id string) (*storagepb.MemberRecord, bool) {
	return machine.Member(rg.applied, id)
}

// configurationIndex implements Node.ConfigurationIndex.
func (rg *raftGroup) configurationIndex() uint64 {
	_, index := rg.applied.Configuration()
	return index
}

// replicatesTo reports whether this member leads in the given term, and whether id is a member of
// the cluster.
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

// commitIndex returns the last committed index that is on this member's disk. No client or member
// was told of a later one.
func (rg *raftGroup) commitIndex() uint64 { return rg.store.Durable(rg.raft.CommitIndex()) }

// configuration returns raft's latest configuration, with the addresses at which this member dials
// the others.
func (rg *raftGroup) configuration() raft.Configuration {
	return rg.overrides.current().applyTo(rg.raft.GetConfiguration().Configuration())
}

// memberRecord returns the record that a member has published. Before that, the record has only the
// member's id and raft address.
func (rg *raftGroup) memberRecord(server raft.Server) *storagepb.MemberRecord {
	if record, ok := rg.publishedMember(string(server.ID)); ok {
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

// dialPeer opens a connection for requests that are not raft messages.
func (rg *raftGroup) dialPeer(ctx context.Context, addr string) (net.Conn, error) {
	return rg.mux.DialPeer(ctx, addr)
}
