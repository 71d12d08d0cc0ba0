package raftfsm

import (
	"cmp"
	"fmt"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/shell"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// localMember holds the identity of this member: its cluster, its member record and its address.
type localMember struct {
	cfg     *Config
	applied *fsm.AppliedState
	file    *memberFile

	// listenAddr is the address of the raft port, as the listener reports it.
	listenAddr string
	// cachedIdentity is nil until the member belongs to a cluster.
	cachedIdentity atomic.Pointer[peernet.Identity]
	// recordOverride, if not nil, replaces Config.Member. It is set when this member advertises the
	// raft address that the cluster has stored for it, and not the configured one.
	recordOverride atomic.Pointer[storagepb.MemberRecord]
}

// record returns the record that this member publishes about itself.
func (lm *localMember) record() *storagepb.MemberRecord {
	return cmp.Or(lm.recordOverride.Load(), lm.cfg.Member)
}

// recordAt returns the record without the fields that the given cluster version can't store.
func (lm *localMember) recordAt(version uint32) *storagepb.MemberRecord {
	record := lm.record()
	if record.GetZone() != "" && version < machine.MemberZoneVersion {
		record = proto.CloneOf(record)
		record.Zone = ""
	}
	return record
}

// raftAddr returns the address at which the other members dial this one.
func (lm *localMember) raftAddr() string { return lm.record().GetRaftAddr() }

// adoptAddressIfOwn starts advertising addr if addr refers to this member, and reports whether it
// does. addr is this member's address as stored by the cluster. That can differ from the configured
// address, because earlier releases stored the resolved IP address in place of a host name.
func (lm *localMember) adoptAddressIfOwn(addr string) bool {
	if addr == lm.raftAddr() {
		return true
	}
	configured := lm.cfg.Member.GetRaftAddr()
	listensThere := configured == lm.cfg.RaftAddr && addr == lm.listenAddr
	if addr != configured && !listensThere {
		return false
	}
	adopted := proto.CloneOf(lm.record())
	adopted.RaftAddr = addr
	lm.recordOverride.Store(adopted)
	return true
}

// memberReplacementAdvice returns instructions for the operator of a member that has lost its data.
func (c *Config) memberReplacementAdvice(raftAddr string) string {
	const putBack = "Put its latest data folder back, not an older copy. If that folder is lost, "
	if c.InitialClusterState == ClusterAuto {
		return putBack + "remove all files from this one, and start the member with --replace-lost-member"
	}
	return putBack + fmt.Sprintf("replace the member: metactl member remove %s; then %s", shell.Arg(c.MemberID), joinAdvice(raftAddr))
}

// joinAdvice returns the two commands that bring a new member into a cluster.
func joinAdvice(raftAddr string) string {
	return fmt.Sprintf("metactl member add NEW-ID --raft-addr %s --promote; metasrv server --member-id NEW-ID --data-dir EMPTY-FOLDER --initial-cluster-state existing …",
		shell.Quote(raftAddr))
}

// memberArgs returns the arguments of "metactl member add" and "metactl member update".
func memberArgs(id, raftAddr string) string {
	return shell.Arg(id, "--raft-addr", shell.Quote(raftAddr))
}

// errDataLost returns the error for a member that was part of the cluster and has lost its data.
// reporter is the member that detected it, and advice is appended for the operator.
func (lm *localMember) errDataLost(reporter, advice string) error {
	return fmt.Errorf("%s is empty, but member %s says that member %s has taken part in the cluster. So its data is lost, and it must not vote again. %s",
		lm.cfg.DataDir, reporter, lm.cfg.MemberID, advice)
}

// identity returns the id and incarnation of this member's cluster. The result is cached once
// known, because neither changes while the member runs.
func (lm *localMember) identity() peernet.Identity {
	if settled := lm.cachedIdentity.Load(); settled != nil {
		return *settled
	}
	var own peernet.Identity
	if c := machine.Cluster(lm.applied); c.GetClusterId() != 0 {
		own = peernet.Identity{Cluster: c.GetClusterId(), Incarnation: c.GetIncarnation()}
	} else {
		lm.file.view(func(f *memberFile) { own = peernet.Identity{Cluster: f.ClusterID, Incarnation: f.Incarnation} })
	}
	if own.Cluster != 0 {
		lm.cachedIdentity.Store(&own)
	}
	return own
}

// withRecipient adds the identity of this member's cluster and the id of the recipient to a
// request.
func (lm *localMember) withRecipient(to string, request *peerpb.Request) *peerpb.Request {
	own := lm.identity()
	request.ClusterId, request.Incarnation, request.To = own.Cluster, own.Incarnation, to
	return request
}

// checkRecipient returns an error if r is addressed to a different member or cluster. Responding
// would be unsafe, because the sender trusts the response for leadership checks, read indexes and
// state hashes.
func (lm *localMember) checkRecipient(r *peerpb.Request) error {
	if r.GetTo() != "" && r.GetTo() != lm.cfg.MemberID {
		return fmt.Errorf("this is member %s, not %s", lm.cfg.MemberID, r.GetTo())
	}
	asks, own := peernet.Identity{Cluster: r.GetClusterId(), Incarnation: r.GetIncarnation()}, lm.identity()
	if asks.Cluster != 0 && own.Cluster != 0 && asks != own {
		return fmt.Errorf("member %s belongs to cluster %d (incarnation %016x), not to cluster %d (incarnation %016x)",
			lm.cfg.MemberID, own.Cluster, own.Incarnation, asks.Cluster, asks.Incarnation)
	}
	return nil
}

// isOtherCluster reports whether id differs from the cluster id of this member. It returns false if
// either id is unknown.
func (lm *localMember) isOtherCluster(id uint64) bool {
	own := lm.identity().Cluster
	return own != 0 && id != 0 && id != own
}

// errRemoved returns the error for a member that was removed from the cluster.
func (lm *localMember) errRemoved(reporter string) error {
	return MembershipEndedError(fmt.Sprintf("member %s was removed from the cluster (says member %s), and its id can't be used again. "+
		"Its data folder %s is no longer needed. To run a new member on this machine: %s",
		lm.cfg.MemberID, reporter, lm.cfg.DataDir, lm.successorAdvice()))
}

// successorAdvice says how to run a new member in place of this one.
func (lm *localMember) successorAdvice() string {
	if lm.cfg.InitialClusterState == ClusterAuto {
		return "start it with an empty data folder, and it joins by itself"
	}
	return joinAdvice(lm.raftAddr())
}
