package main

import (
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
	offline := firstOf(o.replaceBroken(s), o.replaceOutOfService(s), o.grow(s), o.recreateClaimless(s))
	switch {
	case o.cluster == nil:
		return firstOf(offline, s.dropUnused(), o.awaitMetasrv(s), o.growVolumes(s))
	case s == o.members:
		return firstOf(offline, o.cleanUpMembers(), o.shrinkMembers(), o.roll(s), o.awaitPods(s), o.growVolumes(s))
	}
	return firstOf(offline, o.cleanUpNodes(), o.undrain(), o.shrinkDatanodes(), o.roll(s), o.awaitPods(s), o.growVolumes(s), o.planAdvice())
}

// grow raises the replicas to the wanted number. It also undoes a scale-in by somebody else.
func (o *snapshot) grow(s *set) step {
	size := s.wanted
	if s == o.members && o.clusterID == "" { // any volume may have a voter that the quorum needs
		size = max(size, s.sizeOfVolumes())
	}
	inUse := 0
	for _, p := range s.slots {
		if p.claim != nil && !p.isRetired() && (len(p.members) > 0 || slices.ContainsFunc(p.nodes, isInUse)) {
			inUse = p.ordinal + 1
		}
	}
	size = max(size, inUse)
	if i := slices.IndexFunc(s.slots, (*slot).isRetired); i >= 0 {
		size = min(size, i)
		if len(s.slots[i].members) > 0 { // its removal may need the votes of later pods
			size = max(size, inUse)
		}
	}
	size = max(size, s.lastSize())
	if size <= s.replicas() {
		return step{}
	}
	return firstOf(o.yieldOnFailure(s.createClaim(size)), s.scale(size))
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

// deleteClaim deletes a marked claim whose member or node is removed. Kubernetes keeps a deleted
// claim while a pod uses it. That pod goes second, or its successor would get the same claim.
func (o *snapshot) deleteClaim(p *slot) step {
	switch {
	case p.pod != nil && (p.isRetired() || !p.exists()):
		return wait(o.describeStop(p))
	case p.claim.DeletionTimestamp == nil:
		return remove("deleting the claim "+p.claim.Name, claims, p.claim)
	case p.exists():
		return remove("deleting pod "+p.name+", which holds its deleted claim", pods, p.pod)
	}
	return wait("the claim " + p.claim.Name + " is being deleted")
}

// recreateClaimless deletes a pod that was created while its claim was being deleted. The
// StatefulSet then creates both.
func (o *snapshot) recreateClaimless(s *set) step {
	for _, p := range s.active() {
		if p.claim == nil && p.exists() && p.fault() == corev1.PodReasonUnschedulable && o.sinceTransition(p) >= unreadyGrace {
			return remove("deleting pod "+p.name+", which has no claim", pods, p.pod)
		}
	}
	return step{}
}

func (o *snapshot) awaitPods(s *set) step {
	if s.problem != "" {
		return wait(s.problem)
	}
	for _, p := range s.slots {
		switch {
		case p.pod == nil:
		case p.ordinal >= s.replicas():
			return wait(o.describeStop(p))
		case !p.isRegistered():
			return wait(o.whyUnknown(s, p))
		case o.nodeProblem(p) != "":
			return wait(o.nodeProblem(p))
		case s == o.members && !p.members[0].Voter:
			return wait("pod " + p.name + " is not a voter yet; see: metactl member list")
		}
	}
	for _, p := range s.active() {
		if reason := o.whyTooNew(s, p); reason != "" { // some faults show only after a while
			return wait(reason)
		}
	}
	return step{}
}

func (o *snapshot) awaitMetasrv(s *set) step {
	switch {
	case slices.ContainsFunc(s.active(), func(p *slot) bool { return !p.exists() || !p.isReady() && p.fault() != "" || p.isUnreachable() }):
		return wait(o.unavailable + ", and " + s.problem)
	case s == o.members && o.status.Data[clusterIDKey] != "" && !slices.ContainsFunc(s.active(), (*slot).isReady):
		return wait(o.unavailable + ". If no member has data, set the chart's restore.from, with a new restore.id; see: metactl status")
	}
	return wait(o.unavailable + "; see: metactl status")
}
