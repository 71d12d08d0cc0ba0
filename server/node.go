package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/audit"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/kv"
	"github.com/metasrv/metasrv/lock"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// Membership changes the members of the cluster. Only the metasrv leader can do it.
type Membership interface {
	AddMember(ctx context.Context, server raftfsm.Server, change raftfsm.Change) (uint64, error)
	PromoteMember(ctx context.Context, id string, change raftfsm.Change) (uint64, error)
	RemoveMember(ctx context.Context, id string, allowed raftfsm.Removal, change raftfsm.Change) (uint64, error)
	UpdateMember(ctx context.Context, server raftfsm.Server, change raftfsm.Change) (uint64, error)
	TransferLeadership(ctx context.Context, id string) (string, error)
}

// TransferRequester is an optional interface of a Node. Without it, a follower redirects a request
// to hand the leadership over.
type TransferRequester interface {
	// RequestTransfer is like TransferLeadership, but a follower passes the request on.
	RequestTransfer(ctx context.Context, id string) (string, error)
}

var (
	_ Node              = (*raftfsm.Node)(nil)
	_ TransferRequester = (*raftfsm.Node)(nil)
)

// Node is the replicated part of a member. It has the methods of raftfsm.Node that the services
// need.
type Node interface {
	state.Proposer
	state.Barrier
	state.Viewer
	state.Feed
	Membership

	// ReadBarrier returns a view with every command that any member acknowledged before the call.
	// It works on each member that reaches the metasrv leader.
	ReadBarrier(ctx context.Context) (state.View, error)
	// Age returns the largest possible age of a view that is taken after the call. The view has
	// every command that was acknowledged more than that age before the call. It returns false if
	// the age is not known.
	Age() (time.Duration, bool)
	// WaitRevision waits until the state of this member has a revision, and returns a view of it.
	WaitRevision(ctx context.Context, revision uint64) (state.View, error)
	// Glance calls use with the present state, between two commands. It is for short reads that are
	// repeated often. use must return within microseconds, and must not keep anything from the
	// view.
	Glance(use func(state.View))
	// Leader returns the metasrv leader that this member knows. The record may lack addresses.
	Leader() (*storagepb.MemberRecord, bool)
	// Leadership returns this member's term as metasrv leader. It returns false if this member is
	// not the metasrv leader, or is not ready yet.
	Leadership() (raftfsm.Leadership, bool)
	Members() []raftfsm.Member
	Status() raftfsm.Status
	// Hashes returns the hashes of this member's state.
	Hashes() raftfsm.Hashes
	// Shortage returns ErrDiskFull if so many disks are full that no majority can write.
	Shortage() error
	// Snapshot returns the present state for a backup.
	Snapshot() snapshot.Snapshot
	// WhileMapped does nothing.
	//
	// Deprecated: the server doesn't call it.
	WhileMapped(use func())
	// Done is closed when the node has failed and the process must end. Err then returns the
	// reason.
	Done() <-chan struct{}
	Err() error
	// Close hands the leadership over, writes the state to disk, and closes the node.
	Close(ctx context.Context) error
}

// leader returns the metasrv leader in the form of the API, or nil if this member knows none.
func (s *services) leader() *metasrvpb.Member {
	record, ok := s.node.Leader()
	if !ok {
		return nil
	}
	m := memberOf(record)
	m.Leader, m.Voter = true, true
	return m
}

// leaderElsewhere returns the metasrv leader if it is another member, or else nil.
func (s *services) leaderElsewhere() *metasrvpb.Member {
	if m := s.leader(); m.GetId() != s.memberID {
		return m
	}
	return nil
}

// requireLeader returns nil if this member is the metasrv leader and its duties run. Otherwise it
// returns ErrNotLeader, ErrNotReady or ErrDiskFull.
func (s *services) requireLeader() error {
	l, ok := s.node.Leadership()
	if t := s.term.Load(); ok && t != nil && t.Number == l.Term {
		return nil
	}
	return s.notLeader()
}

// notLeader returns the error for requests that only the metasrv leader may answer.
func (s *services) notLeader() error {
	record, ok := s.node.Leader()
	if !ok || record.GetId() == s.memberID {
		if err := s.node.Shortage(); err != nil {
			return err
		}
	}
	switch {
	case !ok:
		return metasrv.ErrNotLeader.With("there is no metasrv leader at present")
	case record.GetId() == s.memberID:
		return metasrv.ErrNotReady.With("member %s is taking over as metasrv leader", s.memberID)
	}
	return metasrv.ErrNotLeader.With("member %s is not the metasrv leader, %s at %q is", s.memberID, record.GetId(), record.GetGrpcAddr())
}

func memberOf(r *storagepb.MemberRecord) *metasrvpb.Member {
	return &metasrvpb.Member{
		Id: r.GetId(), RaftAddr: r.GetRaftAddr(), GrpcAddr: r.GetGrpcAddr(), HttpAddr: r.GetHttpAddr(), Version: r.GetVersion(),
	}
}

// openNode opens the replicated node of a member.
func openNode(s *Server) (Node, error) {
	cfg := &s.cfg
	raftAddr := advertisedRaft(cfg.AdvertiseRaftAddr, cfg.RaftAddr, s.listeners.raft)
	founders := cfg.InitialCluster
	if len(founders) == 0 && cfg.InitialClusterState != raftfsm.ClusterExisting {
		founders = []raftfsm.Server{{ID: cfg.NodeID, RaftAddr: raftAddr}}
	}
	node, err := raftfsm.Open(raftfsm.Config{
		MemberID: cfg.NodeID,
		DataDir:  cfg.DataDir,
		RaftAddr: cfg.RaftAddr,
		Member: &storagepb.MemberRecord{
			Id: cfg.NodeID, RaftAddr: raftAddr, Version: cfg.Version,
			GrpcAddr: cmp.Or(cfg.AdvertiseGRPCAddr, s.listeners.grpc.Addr().String()),
			HttpAddr: advertisedHTTP(cfg, s.listeners.http),
		},
		InitialCluster:      founders,
		InitialClusterState: cfg.InitialClusterState,
		AloneAfter:          aloneAfter(cfg.RaftAddr),
		Appliers:            Appliers(),
		Duties:              s.duties.run,
		AnswerPeer:          s.services.answerPeer,
		NotReady:            func() string { return failures(s.readiness()) },
		Notices:             func() []string { return endingCertificates(s.services.certificates, cfg.NodeID, time.Now()) },
		Report:              s.Report,
		LeaderPriority:      cfg.LeaderPriority,
		Network:             opened{Network: cfg.Network, listener: s.listeners.raft},
		Logger:              cfg.Logger,
		Timing:              cfg.Timing,
		Log:                 cfg.Log,
		LogStore:            cfg.LogStore,
		MinFreeDisk:         cfg.MinFreeDisk,
		SessionTTL:          cfg.SessionTTL,
		Disk:                cfg.Disk,
		LogDisk:             cfg.LogDisk,
		LogSynced:           func(took time.Duration) { s.synced.Observe(took.Seconds()) },
		LogCacheBytes:       cfg.LogCacheBytes,
	})
	if errors.Is(err, raftfsm.ErrClusterStateNeeded) {
		return nil, cfg.clusterStateNeeded()
	}
	if founders, ok := errors.AsType[*raftfsm.InitialClusterError](err); ok {
		return nil, wrong("initial-cluster", "%s", founders.Problem)
	}
	if other, ok := errors.AsType[*logstore.KindError](err); ok {
		return nil, wrong("log-store", "%v", other)
	}
	if err != nil {
		return nil, fmt.Errorf("open member %s in %s: %w", cfg.NodeID, cfg.DataDir, err)
	}
	return node, nil
}

// aloneAfter returns how long the founder of a one-member cluster waits for members of an earlier
// cluster. Such members dial this member more than once in that time. If the system chooses the
// port, no other member can know it, and there is no wait.
func aloneAfter(raftAddr string) time.Duration {
	if strings.HasSuffix(raftAddr, ":0") {
		return 0
	}
	return 2500 * time.Millisecond
}

// Appliers returns the appliers of all packages that have commands.
func Appliers() []state.Applier {
	return []state.Applier{
		kv.NewApplier(), catalog.NewApplier(), router.NewApplier(new(heartbeat.Registrations).Of), heartbeat.NewApplier(), lock.NewApplier(),
		procedure.NewApplier(procedure.Effects{
			ChangeRegions: router.Changer(heartbeat.Registration), SetReplicas: router.SetReplicas,
			SetDrain: heartbeat.SetDrain, RemoveNode: heartbeat.Remove, NodeRemoved: router.NodeRemoved,
			BeginDecision: decision.Begin, EndDecision: decision.End,
		}),
		config.NewApplier(), decision.NewApplier(), auth.NewApplier(), audit.NewApplier(),
	}
}

// transferTimeout limits one attempt to transfer the leadership.
const transferTimeout = 10 * time.Second

// TryTransfer transfers the leadership to a member, and reports whether that has worked. It logs a
// failure.
func (s *services) TryTransfer(ctx context.Context, log *slog.Logger, to string) bool {
	bounded, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	_, err := s.node.TransferLeadership(bounded, to)
	if err != nil && ctx.Err() == nil {
		log.Warn("the metasrv leadership was not handed over", "error", err)
	}
	return err == nil
}

// Members implements reach.Leader.
func (s *services) Members() []raftfsm.Member { return s.node.Members() }
