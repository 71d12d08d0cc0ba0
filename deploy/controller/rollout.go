package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// reservationTime covers the time from an eviction until metasrv sees the process stop.
const reservationTime = time.Minute

func (s *set) isOutdated(p *slot) bool {
	return p.exists() && p.pod.Labels[appsv1.StatefulSetRevisionLabel] != s.Status.UpdateRevision
}

// replaceBroken deletes all outdated pods that are broken. They may need each other to start.
func (o *snapshot) replaceBroken(s *set) step {
	var broken []*slot
	var names []string
	for _, p := range s.active() {
		if s.isOutdated(p) && o.isBroken(p) {
			broken = append(broken, p)
			names = append(names, p.name)
		}
	}
	if len(broken) == 0 {
		return step{}
	}
	return step{text: "replacing what is broken and outdated: " + strings.Join(names, ", "), do: func(ctx context.Context, api clients) (err error) {
		for _, p := range broken {
			err = errors.Join(err, api.kube.delete(ctx, pods, p.pod))
		}
		return err
	}}
}

// roll restarts one outdated pod that works.
func (o *snapshot) roll(s *set) step {
	p := o.nextOutdated(s)
	if p == nil {
		return step{}
	}
	if reason := o.whyNotRestart(s, p); reason != "" {
		return wait(fmt.Sprintf("%s is not restarted while %s", p.name, reason))
	}
	return step{text: "restarting pod " + p.name, do: func(ctx context.Context, api clients) error {
		if s.replicas() == 1 {
			return api.kube.evict(ctx, p.pod)
		}
		return reserveAndEvict(ctx, api, p)
	}}
}

// nextOutdated returns the pod to restart next, or nil. Stuck pods come first, then the highest
// ordinals, and the metasrv leader last. Pods that are about to leave are skipped.
func (o *snapshot) nextOutdated(s *set) (next *slot) {
	var leader *slot
	for _, p := range s.slots[:min(s.replicas(), s.target())] {
		switch {
		case !s.isOutdated(p):
		case o.isStuck(p):
			return p
		case slices.ContainsFunc(p.members, (*metasrvpb.Member).GetLeader):
			leader = p
		default:
			next = p
		}
	}
	return cmp.Or(next, leader)
}

func (o *snapshot) whyNotRestart(s *set, p *slot) string {
	// Outdated pods that serve without being ready, as with a wrong probe, would block each other.
	others := slices.DeleteFunc(slices.Clone(s.active()), func(q *slot) bool { return o.isStuck(p) && s.isOutdated(q) && o.isStuck(q) })
	if problem := o.firstProblem(others); problem != "" {
		return problem
	}
	if m := o.members; s != m {
		if problem := o.firstProblem(m.active()); problem != "" {
			return problem
		}
		if !o.owns(m) || !m.isObserved() || slices.ContainsFunc(m.active(), m.isOutdated) {
			return "members are outdated"
		}
	}
	if s.replicas() < s.wanted || s == o.members && s.leaving() != nil {
		return "the number of pods changes"
	}
	minReady := time.Duration(s.Spec.MinReadySeconds) * time.Second
	for _, q := range others {
		if q != p && o.sinceTransition(q) < minReady {
			return fmt.Sprintf("pod %s has been ready for less than %s", q.name, minReady)
		}
		// The disruption budget counts each held pod as unavailable.
		if reason := cmp.Or(o.holdReason(s, q), q.heldBecause()); reason != "" && p.isReady() {
			return fmt.Sprintf("pod %s is held: %s", q.name, reason)
		}
	}
	return ""
}

func reserveAndEvict(ctx context.Context, api clients, p *slot) error {
	nodes, members := p.ids()
	reserved, err := api.metasrv.ReserveStop(ctx, &metasrvpb.ReserveStopRequest{
		NodeIds: nodes, MemberIds: members, Holder: program, DurationMs: uint64(reservationTime.Milliseconds()),
	})
	if err != nil {
		return err
	}
	if !reserved.GetVerdict().GetOk() {
		return errors.New(refusal(reserved.GetVerdict()))
	}
	err = api.kube.evict(ctx, p.pod)
	if apierrors.IsTooManyRequests(err) { // a disruption budget has refused, so the pod stays
		_, releaseErr := api.metasrv.ReleaseStop(ctx, &metasrvpb.ReleaseStopRequest{NodeIds: nodes, MemberIds: members, Holder: program})
		return errors.Join(err, releaseErr)
	}
	return err
}
