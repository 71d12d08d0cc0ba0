package raftfsm

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// recipientSinceVersion is the command version of the first release that understands Handshake.To.
const recipientSinceVersion = 3

// handshake creates and checks the first message of each raft connection.
type handshake struct {
	id        string
	dataDir   string
	log       *slog.Logger
	life      *lifecycle
	self      *localMember
	group     *raftGroup
	bootstrap *bootstrap

	// claim is the latest handshake from a different cluster that also lists this member in its
	// raft configuration.
	claim atomic.Pointer[foreignClaim]
}

// header returns the handshake of this member.
func (hs *handshake) header() peernet.Handshake {
	return peernet.Handshake{Identity: hs.self.identity(), Addr: hs.self.raftAddr()}
}

// headerFor returns the handshake for a connection to the member with the given id.
func (hs *handshake) headerFor(id string) peernet.Handshake {
	g := hs.header()
	if !hs.mayPredateRecipient(id) {
		g.To = id
	}
	return g
}

// mayPredateRecipient reports whether member id may be a joining non-voter whose release doesn't
// understand Handshake.To. Such a release joins by dialling the address in the handshake, so it
// must be able to parse it.
func (hs *handshake) mayPredateRecipient(id string) bool {
	select {
	case <-hs.life.started:
	default:
		return false
	}
	record, _ := hs.group.publishedMember(id)
	return record.GetCommandVersion() < recipientSinceVersion && hs.group.isNonvoter(raft.ServerID(id))
}

// admit validates the handshake of an incoming raft connection. It returns an error in three cases:
//
//   - The dialler expects a different member, for example because of stale DNS. Raft could count
//     one member's vote twice.
//   - The dialler belongs to a different cluster, or to a different incarnation of this cluster.
//   - This member has not joined a cluster yet. It may be a former voter that has lost its data,
//     which must not vote again.
func (hs *handshake) admit(g peernet.Handshake) error {
	own := hs.self.identity()
	if own.Cluster != 0 && g.Cluster != 0 && own != g.Identity {
		if own.Cluster != g.Cluster && g.To == hs.id {
			hs.recordClaim(g)
		}
		return fmt.Errorf("%s belongs to cluster %d (incarnation %016x), but this member belongs to cluster %d (incarnation %016x)",
			g.Addr, g.Cluster, g.Incarnation, own.Cluster, own.Incarnation)
	}
	if g.To != "" && g.To != hs.id {
		return fmt.Errorf("%s wants to reach member %s, but this is member %s", g.Addr, g.To, hs.id)
	}
	if !hs.bootstrap.isAdmitted() {
		hs.bootstrap.recordCaller(g.Addr)
		return fmt.Errorf("%s sends raft messages to this member, which has not joined a cluster yet", g.Addr)
	}
	return nil
}

// claimTTL is how long a foreignClaim is reported after the last handshake of the other cluster.
const claimTTL = 30 * time.Second

// foreignClaim is a handshake from a different cluster that also lists this member in its raft
// configuration.
type foreignClaim struct {
	peernet.Handshake
	at time.Time
}

// recordClaim records a handshake from a different cluster. It logs an error unless the same
// cluster has connected within claimTTL.
func (hs *handshake) recordClaim(g peernet.Handshake) {
	before := hs.claim.Swap(&foreignClaim{g, time.Now()})
	if before == nil || before.Cluster != g.Cluster || time.Since(before.at) >= claimTTL {
		hs.log.Error("this member is also listed as a member of another cluster", "problem", hs.claimedBy())
	}
}

// claimedBy returns a message for the operator if a different cluster also treats this member as
// its own. Otherwise it returns "".
func (hs *handshake) claimedBy() string {
	c := hs.claim.Load()
	if c == nil || time.Since(c.at) >= claimTTL {
		return ""
	}
	return fmt.Sprintf("member %s works in cluster %d, but cluster %d also lists it as a member and connects to it (from %s). "+
		"Check that %s is the right data folder, and that its volume is mounted. If not, stop this member and start it with the right folder. "+
		"If the right data is lost, stop this member and replace it: run metactl member remove %s on cluster %d. If cluster %d is no longer used, stop its members",
		hs.id, hs.self.identity().Cluster, c.Cluster, c.Addr, hs.dataDir, hs.id, c.Cluster, c.Cluster)
}
