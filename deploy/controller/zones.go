package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// Before version 1.35, Kubernetes doesn't copy the zone of a machine to its pods. With
// --copy-zones, the controller does, and an init container makes each pod wait for the label.

// zoneTimeout limits the wait of a pod, so that pods can start while the controller is down.
const zoneTimeout = 2 * time.Minute

// copyZones gives the selected pods the zone label of their machines. The label is empty if the
// machine has none.
func (c *controller) copyZones(ctx context.Context) error {
	if c.cfg.zoneSelector == "" {
		return nil
	}
	var list corev1.PodList
	if err := c.kube.list(ctx, pods, c.cfg.zoneSelector+",!"+corev1.LabelTopologyZone, &list); err != nil {
		return err
	}
	var failures []error
	for _, pod := range list.Items {
		if pod.Spec.NodeName == "" {
			continue
		}
		if err := c.copyZone(ctx, &pod); err != nil && !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
			failures = append(failures, err)
		}
	}
	return errors.Join(failures...)
}

func (c *controller) copyZone(ctx context.Context, pod *corev1.Pod) error {
	var machine corev1.Node
	if err := c.kube.get(ctx, machines, pod.Spec.NodeName, &machine); err != nil {
		return err
	}
	zone := machine.Labels[corev1.LabelTopologyZone]
	// A starting pod changes often, and the label depends only on its machine.
	pod.ResourceVersion = ""
	return c.kube.patch(ctx, pods, pod, patch{Metadata: metadataPatch{UID: pod.UID, Labels: changes{corev1.LabelTopologyZone: &zone}}})
}

// awaitZone waits until the pod has a zone label. file has the pod's labels, from the downward API.
func awaitZone(file string, log *slog.Logger) error {
	for deadline := time.Now().Add(zoneTimeout); time.Now().Before(deadline); time.Sleep(time.Second / 4) {
		labels, err := os.ReadFile(file)
		if err != nil {
			return fmt.Errorf("read the labels of the pod: %w", err)
		}
		if strings.Contains("\n"+string(labels), "\n"+corev1.LabelTopologyZone+"=") {
			return nil
		}
	}
	log.Warn("the pod starts without a zone, because the controller has not copied it", "waited", zoneTimeout)
	return nil
}
