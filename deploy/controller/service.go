package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// This file handles pods that are ready, but don't work. A probe can't detect them: a datanode's
// probe must pass while metasrv is down, and a member's probe doesn't use the gRPC port.

// probeMembers calls each ready member at its gRPC address, and records the failures.
func (o *snapshot) probeMembers(ctx context.Context, probe func(ctx context.Context, addr string) error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for _, p := range o.members.active() {
		if !p.isReady() {
			continue
		}
		probes.Go(func() {
			addr := o.grpcAddr(p)
			if probe(ctx, addr) != nil {
				p.unreachableAt = addr
			}
		})
	}
	probes.Wait()
}

// grpcAddr returns the address that the member of p has published, or else the pod's DNS name.
func (o *snapshot) grpcAddr(p *slot) string {
	for _, m := range p.members {
		if m.GrpcAddr != "" {
			return m.GrpcAddr
		}
	}
	host := fmt.Sprintf("%s.%s.%s.svc", p.name, o.members.Spec.ServiceName, o.cfg.namespace)
	return net.JoinHostPort(host, memberPort)
}

// isHeard reports whether the metasrv leader hears from the member or node of p.
func (p *slot) isHeard() bool {
	return slices.ContainsFunc(p.members, responds) || slices.ContainsFunc(p.nodes, isLive)
}

// works reports whether p is known to work.
func (p *slot) works() bool { return p.exists() && p.isHeard() && !p.isUnreachable() }

// nodeProblem returns what metasrv finds wrong with a live node of p, or "".
func (p *slot) nodeProblem() string {
	for _, n := range p.nodes {
		if isLive(n) && n.Problem != "" {
			return fmt.Sprintf("%s has a problem: %s; see: metactl node get %d", describeNode(p, n), n.Problem, n.Peer.Id)
		}
	}
	return ""
}

// whyFailing returns why a ready pod doesn't work. It returns "" if the pod works, is not ready, or
// can't be judged.
func (o *snapshot) whyFailing(p *slot) string {
	switch {
	case !p.isReady():
		return ""
	case p.isUnreachable():
		return "its member doesn't respond at " + p.unreachableAt
	case slices.Contains(o.members.slots, p) && o.isLeaderHidden():
		return o.unavailable
	case o.cluster == nil || p.isHeard():
		return ""
	case len(p.members) > 0:
		return "the metasrv leader doesn't hear from its member"
	case len(p.nodes) > 0:
		return fmt.Sprintf("metasrv gets no heartbeats from its node %d", p.nodes[0].Peer.Id)
	case slices.Contains(o.members.slots, p):
		return "it is not a member"
	case o.cluster.onlyAnonymous:
		return ""
	}
	return fmt.Sprintf("no node has the label name=%s or ordinal=%d. It may not reach metasrv", p.name, p.ordinal)
}

// isLeaderHidden reports whether the controller finds no metasrv leader, although each ready member
// responds. A ready member has a leader, so any of the members may be the cause.
func (o *snapshot) isLeaderHidden() bool {
	return o.clusterID == "" && !slices.ContainsFunc(o.members.slots, (*slot).isUnreachable)
}

func (p *slot) isUnreachable() bool { return p.unreachableAt != "" }

// failingSince returns the pod's annotation for the time since which it has been failing, or "".
func (o *snapshot) failingSince(p *slot) string {
	if o.whyFailing(p) == "" {
		return ""
	}
	recorded := p.pod.Annotations[failingSinceKey]
	if _, err := time.Parse(time.RFC3339, recorded); err == nil {
		return recorded
	}
	return o.now.UTC().Format(time.RFC3339)
}

// isOutOfService reports whether a ready pod has been failing for more than a moment.
func (o *snapshot) isOutOfService(p *slot) bool {
	since, err := time.Parse(time.RFC3339, o.failingSince(p))
	return err == nil && o.now.Sub(since) >= unreadyGrace
}

// mayVote reports whether p is a member's pod that the quorum may count on.
func (o *snapshot) mayVote(s *set, p *slot) bool {
	return s == o.members && p.exists() && (p.isHeard() || o.cluster == nil && p.isReady())
}

// isDispensable reports whether a ready pod may be evicted, because it is out of service. If no pod
// works, the fault is probably metasrv's, and the datanodes may still serve their regions.
func (o *snapshot) isDispensable(s *set, p *slot) bool {
	return o.isOutOfService(p) && !o.mayVote(s, p) && slices.ContainsFunc(s.active(), (*slot).works)
}

// replaceOutOfService deletes one outdated pod that is out of service. Such a pod may only be cut
// off from metasrv, and still serve. So the next one follows only if the replacement has helped.
func (o *snapshot) replaceOutOfService(s *set) step {
	if slices.ContainsFunc(s.active(), func(p *slot) bool { return !p.exists() && !o.ignoresDeletion(p) }) {
		return step{}
	}
	for _, p := range slices.Backward(s.active()) {
		if s.isOutdated(p) && o.isOutOfService(p) && o.updateMayHelp(s, p) && (!o.mayVote(s, p) || o.othersVote(p)) {
			return remove("replacing pod "+p.name+", which is outdated and doesn't work", pods, p.pod)
		}
	}
	return step{}
}

// updateMayHelp reports whether the pods that were updated after p had started do better than p.
func (o *snapshot) updateMayHelp(s *set, p *slot) bool {
	updated := s.updatedSince(p)
	for _, q := range updated {
		isStarting := !q.isReady() && !o.isStuck(q)
		if isStarting || o.whyFailing(q) != "" {
			return false
		}
	}
	return len(updated) == 0 || slices.ContainsFunc(updated, func(q *slot) bool { return !o.isBroken(q) })
}

func (o *snapshot) othersVote(p *slot) bool {
	return !slices.ContainsFunc(o.members.active(), func(q *slot) bool { return q != p && !o.mayVote(o.members, q) })
}

func isLiveAndAnonymous(n *metasrvpb.Node) bool { return isLive(n) && isAnonymous(n) }
