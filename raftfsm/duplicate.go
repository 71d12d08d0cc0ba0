package raftfsm

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/internal/sleep"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A single-member cluster needs no other votes, so a process started on a copy of its data folder
// would run as a second instance of the cluster. Such a copy looks like a member whose address has
// changed. So a member with a new address probes its previous address, and refuses to start if the
// original responds. If the original returns later, both processes only report the problem, because
// neither can decide which has the right data.

const (
	// duplicateCheckInterval is how often a member probes its previous address for a duplicate
	// process.
	duplicateCheckInterval = 10 * time.Second
	// duplicateReportTTL is how long a duplicate process is reported after the last contact.
	duplicateReportTTL = 3 * duplicateCheckInterval
)

// duplicateProcess describes another process that runs with this member's identity.
type duplicateProcess struct {
	raftAddr string
	lastSeen time.Time
}

// duplicateDetector detects a second process of this member, which runs on a copy of its data
// folder.
type duplicateDetector struct {
	id      string
	dataDir string
	log     *slog.Logger
	file    *memberFile
	life    *lifecycle
	self    *localMember
	peers   *peerClient

	// processID is a random number that identifies this process. It never changes.
	processID uint64
	latest    atomic.Pointer[duplicateProcess]
}

// checkNoDuplicateAt returns an error if a process with this member's identity is running at addr.
func (dc *duplicateDetector) checkNoDuplicateAt(addr string) error {
	if !dc.hasDuplicateAt(dc.life.ctx, addr, nil) {
		return nil
	}
	add := "start it with an id of its own, an empty folder and --initial-cluster-state existing, " +
		"and run: metactl member add NEW-ID --raft-addr " + shell.Quote(dc.self.raftAddr()) + " --promote"
	if dc.self.cfg.InitialClusterState == ClusterAuto {
		add = dc.self.successorAdvice()
	}
	return fmt.Errorf("member %s of cluster %d already runs at %s, so %s is a copy of its data folder. Two copies would accept different writes. "+
		"To move the member, stop the other process first, and copy its folder again. To add a member, %s",
		dc.id, dc.self.identity().Cluster, addr, dc.dataDir, add)
}

// hasDuplicateAt reports whether a process with this member's identity responds at addr. The
// request includes self, unless that is nil, so that the other process detects the duplicate too.
func (dc *duplicateDetector) hasDuplicateAt(ctx context.Context, addr string, self *peerpb.Process) bool {
	defer dc.peers.client.CloseIdleConns(addr)
	response, _ := dc.peers.client.Call(ctx, addr, &peerpb.Request{Request: &peerpb.Request_History{
		History: &peerpb.HistoryRequest{MemberId: dc.id, Nonce: dc.file.Nonce, Process: self},
	}})
	h := response.GetHistory() // nil without a response
	return h != nil && dc.isDuplicate(h.GetMemberId(), &peerpb.Process{Id: h.GetProcess(), ClusterId: h.GetClusterId(), Incarnation: h.GetIncarnation()})
}

// isDuplicate reports whether p is a second process with this member's identity. id is the member
// id of p.
func (dc *duplicateDetector) isDuplicate(id string, p *peerpb.Process) bool {
	return id == dc.id && p.GetId() != dc.processID && p.GetClusterId() != 0 &&
		dc.self.identity() == peernet.Identity{Cluster: p.GetClusterId(), Incarnation: p.GetIncarnation()}
}

// run probes this member's previous address for a duplicate process, until ctx is done.
func (dc *duplicateDetector) run(ctx context.Context) {
	var left string
	dc.file.view(func(f *memberFile) { left = f.PreviousAddr })
	for ; left != "" && ctx.Err() == nil; sleep.For(ctx, duplicateCheckInterval) {
		own := dc.self.identity()
		if dc.hasDuplicateAt(ctx, left, &peerpb.Process{Id: dc.processID, RaftAddr: dc.self.raftAddr(), ClusterId: own.Cluster, Incarnation: own.Incarnation}) {
			dc.recordDuplicate(left)
		}
	}
}

// recordDuplicate stores addr as the address of a duplicate process, and logs the first detection.
func (dc *duplicateDetector) recordDuplicate(addr string) {
	if dc.duplicateAddr() == "" {
		dc.log.Error("a copy of this member runs as the same cluster: stop one of the two", "raft_addr_of_copy", addr)
	}
	dc.latest.Store(&duplicateProcess{addr, time.Now()})
}

// duplicateAddr returns the raft address of another process of this member, or "" if none is known.
func (dc *duplicateDetector) duplicateAddr() string {
	if t := dc.latest.Load(); t != nil && time.Since(t.lastSeen) < duplicateReportTTL {
		return t.raftAddr
	}
	return ""
}
