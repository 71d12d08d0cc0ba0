// Package incarnation protects a datanode from a restored copy of its cluster. A copy has the ids
// and the addresses of the original, and higher epochs, so its requests look like those of a new
// region leader. docs/datanode-protocol.md has the rules.
package incarnation

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// minEpochJump is a rise of an epoch that is taken for a restore. An election adds 1, and a
	// restore adds this much for each second since 2025, or since the previous restore.
	minEpochJump = 1 << 10
	// reportTime is how long a refused sender is reported after its last request.
	reportTime = time.Minute
	maxSenders = 8
)

// Source tells which incarnation of the cluster a node knows. client.HeartbeatTask is a Source.
type Source interface {
	// IncarnationStamp returns nil for the first incarnation.
	IncarnationStamp() *metasrvpb.IncarnationStamp
}

// Guard refuses the requests of other incarnations, and remembers their senders. It is safe for
// concurrent use.
type Guard struct {
	source Source
	logger *slog.Logger

	mu       sync.Mutex
	bySender map[string]refusal
}

// refusal is the last refused request of a sender.
type refusal struct {
	// stamp is nil if the request had none.
	stamp  *metasrvpb.IncarnationStamp
	region metasrv.RegionID
	epoch  uint64
	at     time.Time
}

// NewGuard returns the Guard of a node. If source is nil, the Guard checks only epochs.
func NewGuard(source Source, logger *slog.Logger) *Guard {
	return &Guard{source: source, logger: logger, bySender: map[string]refusal{}}
}

// Stamp returns the stamp for the node's own requests, or nil.
func (g *Guard) Stamp() *metasrvpb.IncarnationStamp {
	if g.source == nil {
		return nil
	}
	return g.source.IncarnationStamp()
}

// Check returns metasrv.ErrNotReady if route comes from an incarnation that metasrv has not
// announced to this node. storedEpoch is the epoch of the local replica, or 0. The gRPC peer of ctx
// names a sender that has no stamp.
func (g *Guard) Check(ctx context.Context, route *datanodepb.Route, storedEpoch uint64) error {
	stamp := route.GetStamp()
	if !g.refuses(stamp, route.GetLeaderEpoch(), storedEpoch) {
		return nil
	}
	sender := fmt.Sprintf("%.300s", cmp.Or(stamp.GetSender(), peerHost(ctx)))
	g.record(sender, refusal{stamp: stamp, region: metasrv.RegionID(route.GetRegionId()), epoch: route.GetLeaderEpoch(), at: time.Now()})
	return metasrv.ErrNotReady.With("the request comes from a restored cluster, but the metasrv of this datanode has not told it of that restore")
}

func (g *Guard) refuses(stamp *metasrvpb.IncarnationStamp, epoch, storedEpoch uint64) bool {
	if stamp != nil && g.source != nil {
		own := g.Stamp()
		if stamp.GetIncarnation() == own.GetIncarnation() {
			return false
		}
		if stamp.Compare(own) >= 0 || stamp.GetRehearsal() != own.GetRehearsal() {
			return true
		}
	}
	// The sender has no stamp, or an earlier one. After a real restore, the instruction of metasrv
	// raises the stored epoch.
	return storedEpoch != 0 && epoch > storedEpoch && epoch-storedEpoch >= minEpochJump
}

// peerHost returns the host from which the gRPC call of ctx comes, or "".
func peerHost(ctx context.Context) string {
	caller, ok := peer.FromContext(ctx)
	if !ok || caller.Addr == nil {
		return ""
	}
	host, _, _ := net.SplitHostPort(caller.Addr.String()) // empty after an error
	return host
}

func (g *Guard) record(sender string, r refusal) {
	g.mu.Lock()
	_, known := g.bySender[sender]
	isNew := !known && len(g.bySender) < maxSenders
	if known || isNew {
		g.bySender[sender] = r
	}
	g.mu.Unlock()
	if isNew {
		g.logger.Warn("requests from another incarnation of the cluster are refused", "sender", sender, "region_id", r.region, "leader_epoch", r.epoch)
	}
}

// RefusedSenders returns HealthReport.refused_senders. storedEpoch returns the argument of Check
// for a region.
func (g *Guard) RefusedSenders(storedEpoch func(metasrv.RegionID) uint64) (senders []*metasrvpb.IncarnationStamp) {
	g.mu.Lock()
	maps.DeleteFunc(g.bySender, func(_ string, r refusal) bool { return time.Since(r.at) > reportTime })
	recent := maps.Clone(g.bySender)
	g.mu.Unlock()
	for _, sender := range slices.Sorted(maps.Keys(recent)) {
		r := recent[sender]
		if g.refuses(r.stamp, r.epoch, storedEpoch(r.region)) {
			senders = append(senders, r.stamp.WithSender(sender))
		}
	}
	return senders
}
