package raftfsm

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// minVersionWithHandshakeRecipient is the command version of the first release that understands
// Handshake.To.
const minVersionWithHandshakeRecipient = 3

// handshaker creates and checks the first message of each raft connection.
type handshaker struct {
	id        string
	dataDir   string
	log       *slog.Logger
	life      *lifecycle
	self      *localMember
	group     *raftGroup
	bootstrap *bootstrapper

	// lastForeignHandshake is the latest handshake from a different cluster that also lists this
	// member in its raft configuration.
	lastForeignHandshake atomic.Pointer[foreignHandshake]
}

// localHandshake returns the handshake of this member.
func (hs *handshaker) localHandshake() peernet.Handshake {
	return peernet.Handshake{Identity: hs.self.identity(), Addr: hs.self.raftAddr()}
}

// handshakeFor returns the handshake for a connection to the member with the given id.
func (hs *handshaker) handshakeFor(id string) peernet.Handshake {
	g := hs.localHandshake()
	if !hs.mayLackRecipientSupport(id) {
		g.To = id
	}
	return g
}

// mayLackRecipientSupport reports whether member id may be a joining non-voter whose release
// doesn't understand Handshake.To. Such a release misreads To as part of the sender's address. It
// could not join, because it dials that address.
func (hs *handshaker) mayLackRecipientSupport(id string) bool {
	select {
	case <-hs.life.started:
	default:
		return false
	}
	record, _ := hs.group.publishedRecord(id)
	return record.GetCommandVersion() < minVersionWithHandshakeRecipient && hs.group.isNonvoter(raft.ServerID(id))
}

// checkIncoming validates the handshake of an incoming raft connection. It returns an error in
// three cases:
//
//   - The dialler expects a different member, for example because of stale DNS. Raft could count
//     one member's vote twice.
//   - The dialler belongs to a different cluster, or to a different incarnation of this cluster.
//   - This member has not joined a cluster yet. It may be a former voter that has lost its data,
//     which must not vote again.
func (hs *handshaker) checkIncoming(g peernet.Handshake) error {
	own := hs.self.identity()
	if own.Cluster != 0 && g.Cluster != 0 && own != g.Identity {
		if own.Cluster != g.Cluster && g.To == hs.id {
			hs.recordForeignHandshake(g)
		}
		return fmt.Errorf("%s belongs to cluster %d (incarnation %016x), but this member belongs to cluster %d (incarnation %016x)",
			g.Addr, g.Cluster, g.Incarnation, own.Cluster, own.Incarnation)
	}
	if g.To != "" && g.To != hs.id {
		return fmt.Errorf("%s wants to reach member %s, but this is member %s", g.Addr, g.To, hs.id)
	}
	if !hs.bootstrap.acceptsRaftMessages() {
		hs.bootstrap.recordInboundPeer(g.Addr)
		return fmt.Errorf("%s sends raft messages to this member, which has not joined a cluster yet", g.Addr)
	}
	return nil
}

// foreignHandshakeTTL is how long a foreignHandshake is reported after the last handshake of the
// other cluster.
const foreignHandshakeTTL = 30 * time.Second

// foreignHandshake is a handshake from a different cluster that also lists this member in its raft
// configuration.
type foreignHandshake struct {
	peernet.Handshake
	at time.Time
}

// recordForeignHandshake records a handshake from a different cluster. It logs an error unless the
// same cluster has connected within foreignHandshakeTTL.
func (hs *handshaker) recordForeignHandshake(g peernet.Handshake) {
	before := hs.lastForeignHandshake.Swap(&foreignHandshake{g, time.Now()})
	if before == nil || before.Cluster != g.Cluster || time.Since(before.at) >= foreignHandshakeTTL {
		hs.log.Error("this member is also listed as a member of another cluster", "problem", hs.foreignClusterWarning())
	}
}

// foreignClusterWarning returns a message for the operator if a different cluster also lists this
// member in its raft configuration. Otherwise it returns "".
func (hs *handshaker) foreignClusterWarning() string {
	c := hs.lastForeignHandshake.Load()
	if c == nil || time.Since(c.at) >= foreignHandshakeTTL {
		return ""
	}
	return fmt.Sprintf("member %s works in cluster %d, but cluster %d also lists it as a member and connects to it (from %s). "+
		"Check that %s is the right data folder, and that its volume is mounted. If not, stop this member and start it with the right folder. "+
		"If the right data is lost, stop this member and replace it: run metactl member remove %s on cluster %d. If cluster %d is no longer used, stop its members",
		hs.id, hs.self.identity().Cluster, c.Cluster, c.Addr, hs.dataDir, shell.Arg(hs.id), c.Cluster, c.Cluster)
}
