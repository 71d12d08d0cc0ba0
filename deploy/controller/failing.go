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
func (c *controller) probeMembers(ctx context.Context, o *snapshot) {
	o.probed = true
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for _, p := range o.members.active() {
		if !p.isReady() {
			continue
		}
		probes.Go(func() {
			addr := o.grpcAddr(p)
			if err := c.probe(ctx, addr); err != nil {
				c.log.Warn("a ready member doesn't respond", "address", addr, "error", err)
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

// nodeProblem returns what is wrong with a live node of p, or "".
func (o *snapshot) nodeProblem(p *slot) string {
	if p.hasLeftItsStorage() {
		return o.describeLeftStorage(p)
	}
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
	case o.cluster.hidesPods:
		return ""
	}
	return fmt.Sprintf("no node has the label name=%s or ordinal=%d. It may not reach metasrv", p.name, p.ordinal)
}

// isLeaderHidden reports whether the controller finds no metasrv leader, although each ready member
// responds. A ready member has a leader, so any of the members may be the cause.
func (o *snapshot) isLeaderHidden() bool {
	return o.probed && o.clusterID == "" && !slices.ContainsFunc(o.members.slots, (*slot).isUnreachable)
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

// isOutOfService reports whether this process has seen a ready pod fail for more than a moment. A
// node must also count as down.
func (o *snapshot) isOutOfService(p *slot) bool {
	since, err := time.Parse(time.RFC3339, o.failingSince(p))
	if err != nil || min(o.now.Sub(since), o.now.Sub(o.started)) < unreadyGrace {
		return false
	}
	return !slices.ContainsFunc(p.nodes, func(n *metasrvpb.Node) bool { return !isDown(n) })
}

// votes reports whether the quorum counts on the pod of p. Without metasrv, a ready pod may vote.
func (o *snapshot) votes(p *slot) bool {
	if o.cluster == nil {
		return slices.Contains(o.members.slots, p) && p.isReady()
	}
	return p.exists() && slices.ContainsFunc(p.members, func(m *metasrvpb.Member) bool { return m.Voter && responds(m) })
}

// mayEvictReady reports whether a ready pod may be evicted, because it is out of service. If no pod
// works, the fault is probably metasrv's, and the datanodes may still serve their regions.
func (o *snapshot) mayEvictReady(s *set, p *slot) bool {
	return o.isOutOfService(p) && !o.votes(p) && slices.ContainsFunc(s.active(), (*slot).works)
}

// replaceOutOfService deletes one outdated pod that is out of service. Such a pod may only be cut
// off from metasrv, and still serve. So the next one follows only if the replacement works.
func (o *snapshot) replaceOutOfService(s *set) step {
	p := o.newestOutOfService(s)
	isRestarting := func(q *slot) bool { return !q.exists() && !o.ignoresDeletion(q) }
	lacksVote := func(q *slot) bool { return q != p && !o.votes(q) }
	switch {
	case p == nil, slices.ContainsFunc(s.active(), isRestarting), o.firstProblem(s.updatedSince(p)) != "":
		return step{}
	case s != o.members && o.membersAreOutdated(): // they may be the cause
		return step{}
	case o.votes(p) && slices.ContainsFunc(s.active(), lacksVote):
		return step{}
	}
	next := remove(fmt.Sprintf("replacing the outdated pod %s: %s", p.name, o.whyFailing(p)), pods, p.pod)
	if o.votes(p) && o.cluster != nil && s.replicas() >= 3 {
		next.do = afterReservation(p, next.do)
	}
	return next
}

// newestOutOfService returns the newest outdated pod that is out of service, or nil. If several
// fail together, that pod is the most likely cause.
func (o *snapshot) newestOutOfService(s *set) (newest *slot) {
	for _, p := range s.active() {
		if s.isOutdated(p) && o.isOutOfService(p) && (newest == nil || !p.isOlderThan(newest)) {
			newest = p
		}
	}
	return newest
}
