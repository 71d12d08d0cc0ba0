package main

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// replicasPerRound is the mean number of replicas that metasrv scans in a round for the held pods,
// and for the other pods. CheckStop scans all replicas of its node.
const replicasPerRound = 50_000

// maxChecksPerRound limits the calls of CheckStop for one set. They run concurrently, because each
// waits for responses from other pods, and one response serves all calls that wait for it.
const maxChecksPerRound = 256

// checkStops asks metasrv whether the pods of s may stop. In a large cluster, it asks for a random
// sample.
func (o *snapshot) checkStops(ctx context.Context, api metasrvClient, s *set) {
	if o.cluster == nil || s.replicas() == 1 || s.problem != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	replicasByHold := map[bool]int{}
	for _, p := range s.active() {
		for _, n := range p.nodes {
			replicasByHold[p.isHeld()] += int(n.Replicas)
		}
	}
	var held, others []*slot
	for _, p := range s.active() {
		switch {
		case !p.isRegistered() || rand.IntN(replicasByHold[p.isHeld()]+1) > replicasPerRound:
		case p.isHeld():
			held = append(held, p)
		default:
			others = append(others, p)
		}
	}
	var checks sync.WaitGroup
	for _, p := range slices.Concat(sample(held, maxChecksPerRound/2), sample(others, maxChecksPerRound/2)) {
		checks.Go(func() { p.verdict = checkStop(ctx, api, p) })
	}
	checks.Wait()
}

// sample returns at most n random pods. It reorders pods.
func sample(pods []*slot, n int) []*slot {
	rand.Shuffle(len(pods), func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
	return pods[:min(len(pods), n)]
}

func checkStop(ctx context.Context, api metasrvClient, p *slot) *metasrvpb.StopVerdict {
	nodes, members := p.ids()
	response, err := api.CheckStop(ctx, &metasrvpb.CheckStopRequest{NodeIds: nodes, MemberIds: members})
	if err != nil {
		return &metasrvpb.StopVerdict{Reasons: []string{"the check failed: " + err.Error()}}
	}
	return response.GetVerdict()
}

func refusal(v *metasrvpb.StopVerdict) string {
	text := "it is not ok to stop: " + strings.Join(v.GetReasons(), "; ")
	if v.GetRegions() > 0 {
		text += ". If that lasts, accept an outage with kubectl delete pod, or add replicas: metactl table set-replicas TABLE 3"
	}
	return text
}

func (p *slot) isHeld() bool { return p.pod.Labels[heldKey] != "" }

// heldBecause returns the reason of the pod's current hold, or "".
func (p *slot) heldBecause() string {
	if !p.isHeld() {
		return ""
	}
	return cmp.Or(p.pod.Annotations[heldBecauseKey], "it has the label "+heldKey)
}

// holdReason returns why the pod must not be evicted, or "".
func (o *snapshot) holdReason(s *set, p *slot) string {
	switch {
	case s.replicas() == 1 || o.isBroken(p) || o.mayEvictReady(s, p):
		return ""
	case s.problem != "":
		return s.problem
	case o.cluster == nil:
		return o.unavailable
	case !p.isRegistered():
		return o.whyUnknown(s, p)
	case p.verdict == nil:
		return p.heldBecause()
	case !p.verdict.Ok:
		return refusal(p.verdict)
	}
	return ""
}

// planMarks returns a step for each pod whose labels or annotations must change.
func (o *snapshot) planMarks(s *set) (steps []step) {
	for _, p := range s.active() {
		if !p.exists() {
			continue
		}
		reason := o.withKubectl(o.holdReason(s, p))
		labels := map[string]string{heldKey: trueIf(reason != ""), outOfServiceKey: trueIf(o.mayEvictReady(s, p))}
		annotations := map[string]string{heldBecauseKey: reason, failingSinceKey: o.failingSince(p), volumeGrowsKey: trueIf(s.startedBeforeGrowth(p))}
		marks := metadataPatch{Labels: diff(p.pod.Labels, labels), Annotations: diff(p.pod.Annotations, annotations)}
		if len(marks.Labels)+len(marks.Annotations) == 0 {
			continue
		}
		text := "holding pod " + p.name + ": " + reason
		switch reason {
		case p.heldBecause():
			text = "marking pod " + p.name
		case "":
			text = "releasing pod " + p.name
		}
		steps = append(steps, change(text, pods, p.pod, patch{Metadata: marks}))
	}
	return steps
}

func trueIf(condition bool) string {
	if condition {
		return "true"
	}
	return ""
}

// diff returns the changes that give current the wanted values. An empty value removes its key.
func diff(current, wanted map[string]string) changes {
	differing := changes{}
	for key, value := range wanted {
		switch value {
		case current[key]:
		case "":
			differing[key] = nil
		default:
			differing[key] = &value
		}
	}
	return differing
}
