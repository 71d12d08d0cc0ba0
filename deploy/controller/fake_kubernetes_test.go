package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
)

const (
	memberSet, datanodeSet = "x", "x-datanodes"
	maxPods                = 8
)

func podName(set string, ordinal int) string { return fmt.Sprint(set, "-", ordinal) }

// fakeKubernetes is an API server with a StatefulSet controller and the chart's disruption budgets.
type fakeKubernetes struct {
	now     time.Time
	version int
	status  corev1.ConfigMap
	sets    map[string]*appsv1.StatefulSet
	pods    map[string]*corev1.Pod
	// claims is keyed by the name of the pod.
	claims  map[string]*corev1.PersistentVolumeClaim
	secrets map[string]*corev1.Secret
	events  []*corev1.Event
	// zone is the zone of all machines.
	zone string
	// growErr refuses each larger request of a claim.
	growErr error
	// staleClaims lets the StatefulSet controller create a pod for a claim that is being deleted.
	staleClaims bool
	// writesLeft is the number of writes until the controller is killed. Negative: no limit.
	writesLeft int
	// beforeLoss is called when the controller takes a pod or its claim away.
	beforeLoss func(how, pod string)
}

func newFakeKubernetes() *fakeKubernetes {
	k := &fakeKubernetes{
		now: time.Now(), writesLeft: -1, beforeLoss: func(string, string) {},
		sets: map[string]*appsv1.StatefulSet{}, pods: map[string]*corev1.Pod{},
		claims: map[string]*corev1.PersistentVolumeClaim{}, secrets: map[string]*corev1.Secret{},
	}
	k.status = corev1.ConfigMap{ObjectMeta: k.newMeta("x-status", ""), Data: map[string]string{}}
	for _, name := range []string{memberSet, datanodeSet} {
		s := &appsv1.StatefulSet{ObjectMeta: k.newMeta(name, name)}
		s.Spec = appsv1.StatefulSetSpec{Replicas: new(int32(1)), MinReadySeconds: 10, Selector: &metav1.LabelSelector{MatchLabels: s.Labels}}
		template := corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data"}}
		template.Spec.Resources.Requests = storage("10Gi")
		s.Spec.VolumeClaimTemplates = []corev1.PersistentVolumeClaim{template}
		s.Annotations[revisionKey], s.Status.UpdateRevision = "1", "v1"
		k.sets[name] = s
	}
	return k
}

func storage(size string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: quantity.MustParse(size)}
}

func (k *fakeKubernetes) newMeta(name, set string) metav1.ObjectMeta {
	meta := metav1.ObjectMeta{Name: name, Labels: map[string]string{"set": set}, Annotations: map[string]string{}, CreationTimestamp: metav1.NewTime(k.now)}
	k.touch(&meta)
	meta.UID = types.UID(meta.ResourceVersion)
	return meta
}

func (k *fakeKubernetes) touch(object metav1.Object) {
	k.version++
	object.SetResourceVersion(strconv.Itoa(k.version))
}

func (k *fakeKubernetes) replicas(set string) int { return int(*k.sets[set].Spec.Replicas) }

func (k *fakeKubernetes) scale(set string, replicas int) {
	k.sets[set].Spec.Replicas = new(int32(replicas))
	k.sets[set].Generation++
	k.touch(k.sets[set])
}

func (k *fakeKubernetes) isReady(pod string) bool { return (&slot{pod: k.pods[pod]}).isReady() }

// reconcile lets five seconds pass, and moves each pod one state on. run is called for each pod
// that could run.
func (k *fakeKubernetes) reconcile(run func(set string, ordinal int, pod *corev1.Pod)) {
	k.now = k.now.Add(5 * time.Second)
	for _, set := range []string{memberSet, datanodeSet} {
		s := k.sets[set]
		s.Status.ObservedGeneration = s.Generation
		for i := range maxPods {
			name := podName(set, i)
			switch pod, claim := k.pods[name], k.claims[name]; {
			case pod == nil && claim != nil && claim.DeletionTimestamp != nil: // a pod protects its claim
				if k.staleClaims && i < k.replicas(set) {
					k.createPod(s, name)
				}
				delete(k.claims, name)
			case pod == nil && i < k.replicas(set):
				k.createPod(s, name)
			case pod == nil:
			case pod.DeletionTimestamp != nil:
				delete(k.pods, name)
			case i >= k.replicas(set):
				k.terminate(pod)
			case claim == nil:
				pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse}}
			default:
				run(set, i, pod)
			}
		}
	}
}

func (k *fakeKubernetes) createPod(s *appsv1.StatefulSet, name string) {
	k.pods[name] = &corev1.Pod{ObjectMeta: k.newMeta(name, s.Name), Status: corev1.PodStatus{Phase: corev1.PodPending}}
	k.pods[name].Labels[appsv1.StatefulSetRevisionLabel] = s.Status.UpdateRevision
	if k.claims[name] == nil {
		k.claims[name] = &corev1.PersistentVolumeClaim{ObjectMeta: k.newMeta("data-"+name, s.Name)}
		k.claims[name].Spec = *s.Spec.VolumeClaimTemplates[0].Spec.DeepCopy()
		k.claims[name].Status.Phase = corev1.ClaimPending
	}
}

func (k *fakeKubernetes) terminate(object metav1.Object) {
	object.SetDeletionTimestamp(new(metav1.NewTime(k.now)))
	k.touch(object)
}

func (k *fakeKubernetes) setRunning(pod *corev1.Pod, ready bool) {
	if claim := k.claims[pod.Name]; claim.Status.Phase != corev1.ClaimBound {
		claim.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: claim.Spec.Resources.Requests.DeepCopy()}
	}
	pod.Status.Phase, pod.Status.ContainerStatuses = corev1.PodRunning, nil
	if ready != k.isReady(pod.Name) {
		status := map[bool]corev1.ConditionStatus{true: corev1.ConditionTrue, false: corev1.ConditionFalse}[ready]
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: status, LastTransitionTime: metav1.NewTime(k.now)}}
		k.touch(pod)
	}
}

func (k *fakeKubernetes) setCrashing(pod *corev1.Pod) {
	k.setRunning(pod, false)
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}}}}
}

// write applies a change, unless the controller was killed.
func (k *fakeKubernetes) write(apply func() error) error {
	if k.writesLeft == 0 {
		return errors.New("killed")
	}
	k.writesLeft--
	return apply()
}

// writeUnchanged calls apply with the stored object, if that still has the version of read.
func (k *fakeKubernetes) writeUnchanged(r resource, read metav1.Object, apply func(metav1.Object)) error {
	name := strings.TrimPrefix(read.GetName(), "data-")
	stored := map[resource]metav1.Object{
		statefulSets: k.sets[name], pods: k.pods[name], claims: k.claims[name], secrets: k.secrets[name], configMaps: &k.status,
	}[r]
	return k.write(func() error {
		if version := read.GetResourceVersion(); version != "" && version != stored.GetResourceVersion() {
			return apierrors.NewConflict(corev1.Resource(string(r)), name, errors.New("changed"))
		}
		apply(stored)
		k.touch(stored)
		return nil
	})
}

func (k *fakeKubernetes) get(_ context.Context, _ resource, name string, into runtime.Object) error {
	switch into := into.(type) {
	case *appsv1.StatefulSet:
		k.sets[name].DeepCopyInto(into)
	case *corev1.Secret:
		k.secrets[name].DeepCopyInto(into)
	case *corev1.ConfigMap:
		k.status.DeepCopyInto(into)
	case *corev1.Node:
		into.Labels = map[string]string{corev1.LabelTopologyZone: k.zone}
	}
	return nil
}

func (k *fakeKubernetes) list(_ context.Context, _ resource, text string, into runtime.Object) error {
	selector, err := labels.Parse(text)
	if err != nil {
		return err
	}
	switch list := into.(type) {
	case *corev1.PodList:
		for _, pod := range k.pods {
			if selector.Matches(labels.Set(pod.Labels)) {
				list.Items = append(list.Items, *pod.DeepCopy())
			}
		}
	case *corev1.PersistentVolumeClaimList:
		for _, claim := range k.claims {
			if selector.Matches(labels.Set(claim.Labels)) {
				list.Items = append(list.Items, *claim.DeepCopy())
			}
		}
	}
	return nil
}

func (k *fakeKubernetes) create(_ context.Context, _ resource, object runtime.Object) error {
	if event, ok := object.(*corev1.Event); ok {
		k.events = append(k.events, event)
		return nil
	}
	return k.write(func() error {
		claim := object.(*corev1.PersistentVolumeClaim).DeepCopy()
		name := strings.TrimPrefix(claim.Name, "data-")
		if k.claims[name] != nil {
			return apierrors.NewAlreadyExists(corev1.Resource(string(claims)), claim.Name)
		}
		claim.ObjectMeta = k.newMeta(claim.Name, claim.Labels["set"])
		claim.Status.Phase = corev1.ClaimPending
		k.claims[name] = claim
		return nil
	})
}

func (c changes) applyTo(values map[string]string) {
	for key, value := range c {
		if delete(values, key); value != nil {
			values[key] = *value
		}
	}
}

func (k *fakeKubernetes) patch(_ context.Context, r resource, object metav1.Object, p patch) error {
	name := object.GetName()
	if r == claims && p.Spec != nil && k.growErr != nil {
		return k.growErr
	}
	return k.writeUnchanged(r, object, func(stored metav1.Object) {
		p.Metadata.Labels.applyTo(stored.GetLabels())
		p.Metadata.Annotations.applyTo(stored.GetAnnotations())
		p.Data.applyTo(k.status.Data)
		for key, value := range p.StringData {
			k.secrets[name].Data[key] = []byte(value)
		}
		if claim, ok := stored.(*corev1.PersistentVolumeClaim); ok && p.Spec != nil {
			claim.Spec.Resources = *p.Spec.Resources
		} else if p.Spec != nil {
			for i := *p.Spec.Replicas; i < k.replicas(name); i++ {
				k.beforeLoss("scale in", podName(name, i))
			}
			k.scale(name, *p.Spec.Replicas)
		}
	})
}

func (k *fakeKubernetes) delete(_ context.Context, r resource, object metav1.Object) error {
	return k.writeUnchanged(r, object, func(stored metav1.Object) {
		k.beforeLoss("delete "+string(r), strings.TrimPrefix(stored.GetName(), "data-"))
		k.terminate(stored)
	})
}

func (k *fakeKubernetes) evict(_ context.Context, pod *corev1.Pod) error {
	return k.write(func() error {
		for _, other := range k.pods {
			if k.isReady(pod.Name) && other.Labels["set"] == pod.Labels["set"] && other.Labels[heldKey] != "" && other.DeletionTimestamp == nil {
				return apierrors.NewTooManyRequests("the disruption budget refuses", 10)
			}
		}
		k.beforeLoss("evict", pod.Name)
		k.terminate(k.pods[pod.Name])
		return nil
	})
}
