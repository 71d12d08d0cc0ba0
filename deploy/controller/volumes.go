package main

import (
	"context"
	"fmt"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The claim template of a StatefulSet can't change. So the chart puts the wanted size of the
// volumes into an annotation, and the controller applies it to the claims.

// onlineResizeTime is how long the kubelet gets to grow a mounted file system.
const onlineResizeTime = 3 * time.Minute

// volumeSize returns the wanted size of the volumes, and whether it is above the template's.
func (s *set) volumeSize() (size quantity.Quantity, grown bool) {
	size, err := quantity.ParseQuantity(s.Annotations[volumeSizeKey])
	if err != nil || len(s.Spec.VolumeClaimTemplates) == 0 {
		return quantity.Quantity{}, false
	}
	return size, size.Cmp(*s.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage()) > 0
}

// createClaim creates the next missing claim for a scale-out to replicas, if the template is too
// small. Otherwise, the StatefulSet creates the claims.
func (s *set) createClaim(replicas int) step {
	size, grown := s.volumeSize()
	for i := s.replicas(); grown && i < replicas; i++ {
		if i < len(s.slots) && s.slots[i].claim != nil {
			continue
		}
		template := s.Spec.VolumeClaimTemplates[0]
		claim := &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%s-%s-%d", template.Name, s.Name, i), Labels: maps.Clone(s.Spec.Selector.MatchLabels)},
			Spec:       *template.Spec.DeepCopy(),
		}
		claim.Spec.Resources.Requests[corev1.ResourceStorage] = size
		return step{text: "creating the claim " + claim.Name, do: func(ctx context.Context, api clients) error {
			return api.kube.create(ctx, claims, claim)
		}}
	}
	return step{}
}

// growVolumes raises the request of one claim, or waits until the volumes have the wanted size.
// It never shrinks a claim.
func (o *snapshot) growVolumes(s *set) (next step) {
	size, grown := s.volumeSize()
	for _, p := range s.active() {
		switch claim := p.claim; {
		case claim == nil || claim.Status.Phase != corev1.ClaimBound || claim.DeletionTimestamp != nil || p.losesClaim():
		case claim.Spec.Resources.Requests.Storage().Cmp(size) < 0:
			spec := &specPatch{Resources: &corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: size}}}
			text := fmt.Sprintf("growing the claim %s to %s", claim.Name, &size)
			// The other claims wait for this one, so a refusal has one backoff for the whole set.
			next = change(text, claims, claim, patch{Spec: spec})
			next.remedy = ". If the storage class lacks allowVolumeExpansion, set it, or run helm rollback"
			next = o.yieldOnFailure(next)
			next.optional = !grown // claims of an earlier install may be in a class that can't grow
			return next
		case claim.Status.Capacity.Storage().Cmp(size) < 0:
			reason := fmt.Sprintf("the claim %s has not grown to %s yet; see: kubectl -n %s describe pvc %[1]s", claim.Name, &size, o.cfg.namespace)
			next = firstOf(next, wait(reason))
		}
	}
	next.optional = !grown
	return next
}

// startedBeforeGrowth reports whether the pod of a datanode has run with less than the wanted size.
func (s *set) startedBeforeGrowth(p *slot) bool {
	size, grown := s.volumeSize()
	if !grown || s.key != datanodesKey || p.isPending() || p.claim == nil {
		return false
	}
	return p.pod.Annotations[volumeGrowsKey] != "" || p.claim.Status.Capacity.Storage().Cmp(size) < 0
}

// needsRestartForVolume reports whether p must restart to use its grown volume. A datanode tells
// metasrv the size of its disk at its start, and some drivers grow a file system only when they
// mount it.
func (s *set) needsRestartForVolume(p *slot, now time.Time) bool {
	size, grown := s.volumeSize()
	if !grown || p.isPending() || p.claim == nil {
		return false
	}
	for _, c := range p.claim.Status.Conditions {
		if c.Type == corev1.PersistentVolumeClaimFileSystemResizePending && c.Status == corev1.ConditionTrue {
			return p.pod.CreationTimestamp.Before(&c.LastTransitionTime) && now.Sub(c.LastTransitionTime.Time) >= onlineResizeTime
		}
	}
	return s.startedBeforeGrowth(p) && p.claim.Status.Capacity.Storage().Cmp(size) >= 0
}
