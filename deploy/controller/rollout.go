package main

import (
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

func (p *slot) revision() string { return p.pod.Labels[appsv1.StatefulSetRevisionLabel] }

func (s *set) isOutdated(p *slot) bool {
	return p.exists() && (p.revision() != s.Status.UpdateRevision || p.hasOldVolumeSize)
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
		return wait(fmt.Sprintf("%s is not restarted while %s%s", p.name, reason, o.rollbackHint(s, p)))
	}
	next := step{text: "restarting pod " + p.name, do: func(ctx context.Context, api clients) error { return api.kube.evict(ctx, p.pod) }}
	if s.replicas() == 1 {
		return next
	}
	if p.isReady() && slices.ContainsFunc(s.active(), (*slot).isHeld) {
		// The disruption budget counts each held pod as unavailable, and so refuses all evictions.
		next = remove(next.text, pods, p.pod)
	}
	next.do = afterReservation(p, next.do)
	return next
}

// rollbackHint returns the advice to roll back if a pod has kept failing since its update, or "".
func (o *snapshot) rollbackHint(s *set, next *slot) string {
	for _, p := range s.updatedSince(next) {
		if !p.isReady() && o.sinceTransition(p) >= unreadyGrace || o.isOutOfService(p) || o.nodeProblem(p) != "" {
			return ". If the new revision is bad, choose a good one from helm history, and run helm rollback"
		}
	}
	return ""
}

func (o *snapshot) membersAreOutdated() bool {
	m := o.members
	return !o.owns(m) || !m.isObserved() || slices.ContainsFunc(m.active(), m.isOutdated)
}

// updatedSince returns the updated pods that are newer than the pod of p. In a rollback, the pods
// that the bad revision has not reached are older.
func (s *set) updatedSince(p *slot) []*slot {
	return slices.DeleteFunc(slices.Clone(s.active()), func(q *slot) bool {
		return !q.exists() || s.isOutdated(q) || q.isOlderThan(p)
	})
}

// nextOutdated returns the pod to restart next, or nil. Pods that are about to leave are skipped.
func (o *snapshot) nextOutdated(s *set) (next *slot) {
	for _, p := range s.slots[:min(s.replicas(), s.target())] {
		if s.isOutdated(p) && (next == nil || o.restartOrder(p) <= o.restartOrder(next)) {
			next = p
		}
	}
	return next
}

// Outdated pods restart in this order. Among equals, the highest ordinal is first.
const (
	orderStuck = iota
	orderFaulty
	orderOrdinary
	orderLeader
	orderHeld
)

func (o *snapshot) restartOrder(p *slot) int {
	switch {
	case o.isStuck(p):
		return orderStuck
	case o.nodeProblem(p) != "":
		return orderFaulty
	case p.isHeld():
		return orderHeld
	case slices.ContainsFunc(p.members, (*metasrvpb.Member).GetLeader):
		return orderLeader
	}
	return orderOrdinary
}

func (o *snapshot) whyNotRestart(s *set, p *slot) string {
	// Outdated pods that serve without being ready, as with a wrong probe, would block each other.
	others := slices.DeleteFunc(slices.Clone(s.active()), func(q *slot) bool { return o.isStuck(p) && s.isOutdated(q) && o.isStuck(q) })
	if problem := o.firstProblem(others); problem != "" {
		return problem
	}
	for _, q := range s.updatedSince(p) {
		if problem := o.nodeProblem(q); problem != "" {
			return problem
		}
	}
	if s != o.members && o.members.problem != "" {
		return o.members.problem
	}
	if s != o.members && o.membersAreOutdated() {
		return "members are outdated"
	}
	if s.replicas() < s.wanted || s == o.members && s.leaving() != nil {
		return "the number of pods changes"
	}
	for _, q := range others {
		if reason := o.whyTooNew(s, q); q != p && reason != "" {
			return reason
		}
		if reason := o.blockingHold(s, p, q); reason != "" {
			return fmt.Sprintf("pod %s is held: %s", q.name, reason)
		}
	}
	return ""
}

// blockingHold returns the reason of a hold on q that delays the restart of p, or "". A lasting
// hold on a pod of another revision doesn't, because the revision of p may be its cause.
func (o *snapshot) blockingHold(s *set, p, q *slot) string {
	reason := o.holdReason(s, q)
	lasts := reason != "" && q.isHeld()
	if !p.isReady() || lasts && q.isRegistered() && q.revision() != p.revision() {
		return ""
	}
	if reason == "" && q.isHeld() {
		return "the hold ends in this round"
	}
	return reason
}

// afterReservation returns an action that stops p only if metasrv has reserved the stop.
func afterReservation(p *slot, stop action) action {
	return func(ctx context.Context, api clients) error {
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
		err = stop(ctx, api)
		if apierrors.IsTooManyRequests(err) { // a disruption budget has refused, so the pod stays
			_, releaseErr := api.metasrv.ReleaseStop(ctx, &metasrvpb.ReleaseStopRequest{NodeIds: nodes, MemberIds: members, Holder: program})
			return errors.Join(err, releaseErr)
		}
		return err
	}
}
