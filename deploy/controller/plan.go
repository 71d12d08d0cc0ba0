package main

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// owns reports whether s comes from the same values of the chart as the controller's flags.
func (o *snapshot) owns(s *set) bool { return s.Annotations[revisionKey] == o.cfg.revision }

// isObserved reports whether the status of s, with its update revision, is up to date.
func (s *set) isObserved() bool { return s.Status.ObservedGeneration >= s.Generation }

// plan returns the next step for s.
func (o *snapshot) plan(s *set) step {
	if !s.isObserved() {
		return wait("Kubernetes has not seen the last change of the StatefulSet yet")
	}
	offline := firstOf(o.replaceBroken(s), s.grow())
	switch {
	case o.cluster == nil:
		return firstOf(offline, s.dropUnused(), o.awaitMetasrv(s))
	case s == o.members:
		return firstOf(offline, o.cleanUpMembers(), o.shrinkMembers(), o.roll(s), o.awaitPods(s), o.awaitVoters())
	}
	return firstOf(offline, o.cleanUpNodes(), o.undrain(), o.shrinkDatanodes(), o.roll(s), o.awaitPods(s), o.awaitNodes(), o.planAdvice())
}

// grow raises the replicas to the wanted number. It also undoes a scale-in by somebody else.
func (s *set) grow() step {
	size := s.wanted
	for _, p := range s.slots {
		if p.claim != nil && !p.isRetired() && (len(p.members) > 0 || slices.ContainsFunc(p.nodes, isInUse)) {
			size = max(size, p.ordinal+1)
		}
	}
	if i := slices.IndexFunc(s.slots, (*slot).isRetired); i >= 0 {
		size = min(size, i)
	}
	size = max(size, s.number(replicasKey, 0))
	if size <= s.replicas() {
		return step{}
	}
	return s.scale(size)
}

// leaving returns the last slot if s is too large, and nil otherwise.
func (s *set) leaving() *slot {
	if s.replicas() <= s.target() {
		return nil
	}
	return s.slots[s.replicas()-1]
}

// isUnused reports whether p has neither a process nor a volume.
func (p *slot) isUnused() bool {
	return p.isPending() && (p.claim == nil || p.claim.Status.Phase == corev1.ClaimPending)
}

// dropUnused is the only scale-in without metasrv.
func (s *set) dropUnused() step {
	if p := s.leaving(); p != nil && p.isUnused() {
		return s.scale(p.ordinal)
	}
	return step{}
}

// deleteClaim deletes a retired claim whose member or node is removed.
func (p *slot) deleteClaim() step {
	switch {
	case p.pod != nil:
		return wait("pod " + p.name + " is stopping")
	case p.claim.DeletionTimestamp != nil:
		return wait("the claim " + p.claim.Name + " is being deleted")
	}
	return step{text: "deleting the claim " + p.claim.Name, do: func(ctx context.Context, api clients) error {
		return api.kube.delete(ctx, claims, p.claim)
	}}
}

func (o *snapshot) awaitPods(s *set) step {
	if problem := o.firstProblem(s.active()); problem != "" {
		return wait(problem)
	}
	for _, p := range s.slots[s.replicas():] {
		if p.pod != nil {
			return wait("pod " + p.name + " is stopping")
		}
	}
	return step{}
}

func (o *snapshot) awaitMetasrv(s *set) step {
	if problem := o.firstProblem(s.active()); problem != "" {
		return wait(fmt.Sprintf("%s, and %s", o.unavailable, problem))
	}
	return wait(o.unavailable)
}
