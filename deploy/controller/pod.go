package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// unreadyGrace is how long a running pod may be unready without a fault, as in an election.
const unreadyGrace = 30 * time.Second

// exists reports whether p has a pod that is not being deleted.
func (p *slot) exists() bool { return p.pod != nil && p.pod.DeletionTimestamp == nil }

func (p *slot) isPending() bool { return p.pod == nil || p.pod.Status.Phase == corev1.PodPending }

func (p *slot) isOlderThan(other *slot) bool {
	return p.pod.CreationTimestamp.Before(&other.pod.CreationTimestamp)
}

func (p *slot) isReady() bool {
	return p.exists() && p.condition(corev1.PodReady).Status == corev1.ConditionTrue
}

func (p *slot) condition(kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range p.pod.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{LastTransitionTime: p.pod.CreationTimestamp}
}

// sinceTransition returns how long the pod has been ready, or unready.
func (o *snapshot) sinceTransition(p *slot) time.Duration {
	return max(0, o.now.Sub(p.condition(corev1.PodReady).LastTransitionTime.Time))
}

// whyTooNew returns a reason to wait until a ready pod has been ready for minReadySeconds, or "".
func (o *snapshot) whyTooNew(s *set, p *slot) string {
	minReady := time.Duration(s.Spec.MinReadySeconds) * time.Second
	if o.sinceTransition(p) >= minReady {
		return ""
	}
	return fmt.Sprintf("pod %s has been ready for less than %s", p.name, minReady)
}

// isStuck reports whether the pod is unready for more than a moment.
func (o *snapshot) isStuck(p *slot) bool {
	return p.exists() && !p.isReady() && (p.fault() != "" || o.sinceTransition(p) >= unreadyGrace)
}

// isBroken reports whether the pod does no work, so that its deletion costs nothing.
func (o *snapshot) isBroken(p *slot) bool {
	return o.isStuck(p) && (p.isPending() || !p.isHeard())
}

// fault returns why a container of the pod doesn't run, or "".
func (p *slot) fault() string {
	status := p.pod.Status
	if c := p.condition(corev1.PodScheduled); c.Status == corev1.ConditionFalse {
		return cmp.Or(c.Reason, corev1.PodReasonUnschedulable)
	}
	for _, c := range slices.Concat(status.InitContainerStatuses, status.ContainerStatuses) {
		if waiting := c.State.Waiting; waiting != nil {
			return cmp.Or(waiting.Reason, "Waiting")
		}
		if ended := c.State.Terminated; ended != nil && ended.ExitCode != 0 {
			return fmt.Sprintf("exit code %d", ended.ExitCode)
		}
	}
	if status.Phase != corev1.PodRunning {
		return string(status.Phase)
	}
	return ""
}

// problem says why p has no pod that is ready and works, with the next command, or returns "".
func (o *snapshot) problem(p *slot) string {
	kubectl := "see: kubectl -n " + o.cfg.namespace
	switch failing := o.whyFailing(p); {
	case failing != "":
		return fmt.Sprintf("pod %s is ready, but %s; %s logs %[1]s", p.name, failing, kubectl)
	case p.isReady():
		return ""
	case p.pod == nil:
		return fmt.Sprintf("pod %s doesn't exist yet; %s get events", p.name, kubectl)
	case !p.exists():
		return o.describeStop(p)
	case p.isPending():
		return fmt.Sprintf("pod %s has not started (%s); %s describe pod %[1]s", p.name, p.fault(), kubectl)
	case p.fault() != "":
		return fmt.Sprintf("pod %s is broken (%s); %s logs %[1]s", p.name, p.fault(), kubectl)
	}
	return fmt.Sprintf("pod %s is not ready; %s logs %[1]s, and: metactl status", p.name, kubectl)
}

// ignoresDeletion reports whether the pod should have stopped. Only its machine can confirm that.
func (o *snapshot) ignoresDeletion(p *slot) bool {
	return p.pod != nil && p.pod.DeletionTimestamp != nil && o.now.Sub(p.pod.DeletionTimestamp.Time) > unreadyGrace
}

// describeStop describes a pod that is being deleted.
func (o *snapshot) describeStop(p *slot) string {
	if o.ignoresDeletion(p) {
		return fmt.Sprintf("pod %s doesn't stop. If its machine is off for good, run: kubectl delete node %s", p.name, p.pod.Spec.NodeName)
	}
	return "pod " + p.name + " is stopping"
}

// firstProblem returns the problem of one of the slots, or "". It prefers a pod that doesn't run
// or respond, because that pod may be why the others fail.
func (o *snapshot) firstProblem(slots []*slot) (first string) {
	for _, p := range slots {
		if !p.exists() || o.isStuck(p) && p.fault() != "" || p.isUnreachable() {
			return o.problem(p)
		}
		first = cmp.Or(first, o.problem(p))
	}
	return first
}

// whyUnknown describes a pod that has no member or node.
func (o *snapshot) whyUnknown(s *set, p *slot) string {
	if s == o.members {
		return fmt.Sprintf("pod %s is not a member; see: metactl member list", p.name)
	}
	return fmt.Sprintf("no node has the label name=%s or ordinal=%d, or advertises the pod's DNS name; see: metactl node list", p.name, p.ordinal)
}
