package server

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/audit"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/backuplog"
	"github.com/metasrv/metasrv/internal/events"
	"github.com/metasrv/metasrv/internal/quota"
	"github.com/metasrv/metasrv/internal/stops"
	"github.com/metasrv/metasrv/internal/timers"
	"github.com/metasrv/metasrv/kv"
	"github.com/metasrv/metasrv/lock"
	"github.com/metasrv/metasrv/procedure"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// openNode opens the raft node of s.
func openNode(s *Server) (Node, error) {
	cfg := &s.cfg
	raftAddr := raftAddrToAdvertise(cfg.AdvertiseRaftAddr, cfg.RaftAddr, s.listeners.raft)
	initial := cfg.InitialCluster
	if len(initial) == 0 && cfg.InitialClusterState != raftfsm.ClusterExisting {
		initial = []raftfsm.Server{{ID: cfg.NodeID, RaftAddr: raftAddr}}
	}
	node, err := raftfsm.Open(raftfsm.Config{
		MemberID: cfg.NodeID,
		DataDir:  cfg.DataDir,
		RaftAddr: cfg.RaftAddr,
		Member: &storagepb.MemberRecord{
			Id: cfg.NodeID, RaftAddr: raftAddr, Version: cfg.Version, Zone: cfg.Zone,
			GrpcAddr: cmp.Or(cfg.AdvertiseGRPCAddr, s.listeners.grpc.Addr().String()),
			HttpAddr: httpAddrToAdvertise(cfg, s.listeners.http),
		},
		InitialCluster:      initial,
		InitialClusterState: cfg.InitialClusterState,
		Auto:                cfg.autoConfig(s.auditor),
		Autopilot:           cfg.Autopilot,
		ReservedStops:       s.monitor.StoppingMembers,
		ExpectedClusterID:   cfg.ExpectedClusterID,
		AloneAfter:          singleMemberBootstrapDelay(cfg.RaftAddr),
		Appliers:            Appliers(),
		Duties:              s.duties.Run,
		AnswerPeer:          s.handlePeerRequest,
		NotReady:            func() string { return monitor.FailureSummary(s.monitor.Readiness()) },
		Notices:             func() []string { return s.monitor.LocalNotices(time.Now()) },
		Report:              s.Report,
		LeaderPriority:      cfg.LeaderPriority,
		Network:             preopenedNetwork{Network: cfg.Network, listener: s.listeners.raft},
		Logger:              cfg.Logger,
		Timing:              cfg.Timing,
		Log:                 cfg.Log,
		LogStore:            cfg.LogStore,
		MinFreeDisk:         cfg.MinFreeDisk,
		SessionTTL:          cfg.SessionTTL,
		Disk:                cfg.Disk,
		LogDisk:             cfg.LogDisk,
		LogSynced:           func(took time.Duration) { s.syncDuration.Observe(took.Seconds()) },
		LogCacheBytes:       cfg.LogCacheBytes,
	})
	if errors.Is(err, raftfsm.ErrClusterStateNeeded) {
		return nil, cfg.missingClusterStateError()
	}
	if initial, ok := errors.AsType[*raftfsm.InitialClusterError](err); ok {
		return nil, flagError("initial-cluster", "%s", initial.Problem)
	}
	if other, ok := errors.AsType[*raftfsm.UnexpectedClusterError](err); ok {
		return nil, flagError("expect-cluster-id", "%s: %v. Mount the right volume, or correct the id", cfg.DataDir, other)
	}
	if other, ok := errors.AsType[*logstore.KindError](err); ok {
		return nil, flagError("log-store", "%v", other)
	}
	if err != nil {
		return nil, fmt.Errorf("open member %s in %s: %w", cfg.NodeID, cfg.DataDir, err)
	}
	return node, nil
}

// singleMemberBootstrapDelay returns how long to wait before bootstrapping a single-member cluster.
// If raftAddr already belongs to a cluster, its members dial the address within this time, which
// prevents a second cluster. There is no delay for port 0, because no peer can know an ephemeral
// port.
func singleMemberBootstrapDelay(raftAddr string) time.Duration {
	if strings.HasSuffix(raftAddr, ":0") {
		return 0
	}
	return 2500 * time.Millisecond
}

// Appliers returns the command handlers of the replicated state machine, one per domain package.
func Appliers() []state.Applier {
	return quota.Enforce([]state.Applier{
		kv.NewApplier(), catalog.NewApplierWithHook(router.AnnounceDefinition),
		router.NewApplierWithHook(new(heartbeat.Registrations).Of, decision.FollowRename),
		heartbeat.NewApplier(), lock.NewApplier(),
		procedure.NewApplier(procedure.Effects{
			ChangeRegions: router.Changer(heartbeat.Registration), SetReplicas: router.SetReplicas, Repartition: router.Repartition,
			SetDrain: heartbeat.SetDrain, RemoveNode: heartbeat.Remove, NodeRemoved: router.ConfirmDropsOnNode,
			BeginDecision: decision.MarkRunning, EndDecision: decision.RecordOutcome,
		}),
		config.NewApplier(), decision.NewApplier(), auth.NewApplier(), audit.NewApplier(), timers.NewApplier(), stops.NewApplier(),
		events.NewApplier(), backuplog.NewApplier(backuplog.Catalog{TableValue: catalog.TableValue, FindTable: catalog.FindTable}),
	})
}

// newSyncHistogram returns the histogram of raft log write and fsync latency.
func newSyncHistogram() prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "metasrv_disk_sync_duration_seconds",
		Help:    "Time to write entries to the raft log and to sync them.",
		Buckets: prometheus.ExponentialBuckets(.0005, 2, 15), // up to 8 s, by which time the disk timeout stops the member
	})
}

// handlePeerRequest serves the requests for load histories, callers and audit records that other
// members send to the raft port.
func (s *Server) handlePeerRequest(request *peerpb.Request) *peerpb.Response {
	if loads := request.GetLoads(); loads != nil {
		return &peerpb.Response{Loads: s.loads.Store.Respond(loads)}
	}
	if r := request.GetCaller(); r != nil {
		return &peerpb.Response{Caller: s.tickets.Respond(r)}
	}
	if r := request.GetAudit(); r != nil {
		return access.StoreForwardedAuditRecords(s.member, r.GetRecord())
	}
	return nil
}
