package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// statusReady is the status of a set that is as wanted.
const statusReady = "ready"

// controller runs rounds. It keeps nothing from one round to the next.
type controller struct {
	cfg  config
	kube kubernetes
	dial func(context.Context) (metasrvClient, error)
	now  func() time.Time
	log  *slog.Logger
}

// loop runs rounds until ctx ends. It sets ready when everything is as wanted for the first time.
func (c *controller) loop(ctx context.Context, ready *atomic.Bool) {
	for first := true; ctx.Err() == nil; first = false {
		settled, err := c.round(ctx)
		if err != nil {
			c.log.Warn("the round failed", "error", err)
		} else if settled {
			ready.Store(true)
		}
		if first {
			c.log.Info("first round done")
		}
		select {
		case <-ctx.Done():
		case <-time.After(c.cfg.interval):
		}
	}
}

// round observes, plans and acts once. It reports whether everything was as wanted.
func (c *controller) round(ctx context.Context) (settled bool, err error) {
	o, err := c.observeKubernetes(ctx)
	if err != nil {
		return false, err
	}
	var problem string
	if err := c.issueCertificates(ctx, o); err != nil {
		problem = "can't issue certificates: " + err.Error()
	}
	api := clients{kube: c.kube}
	if api.metasrv, err = c.dial(ctx); err != nil {
		o.unavailable = "the controller can't connect to metasrv: " + err.Error()
	} else {
		defer api.metasrv.Close()
		if err := o.observeMetasrv(ctx, api.metasrv); err != nil {
			c.log.Warn("can't read from metasrv", "error", err)
		}
	}
	settled = true
	statuses := map[string]string{}
	for _, s := range o.sets() {
		if !o.owns(s) {
			c.log.Info("the StatefulSet is of another revision", "name", s.Name, "revision", s.Annotations[revisionKey])
			settled = false
			continue
		}
		o.checkStops(ctx, api.metasrv, s)
		next := o.plan(s)
		status := c.take(ctx, api, next)
		for _, hold := range o.planHolds(s) {
			c.take(ctx, api, hold)
		}
		if s == o.members {
			status = cmp.Or(problem, status, c.take(ctx, api, o.planSettings()))
		}
		settled = settled && (status == "" || next.optional)
		statuses[s.key] = cmp.Or(status, statusReady)
	}
	return settled, c.publish(ctx, o, statuses)
}

// take executes a step, and returns the sentence for the status.
func (c *controller) take(ctx context.Context, api clients, s step) string {
	if s.do == nil {
		return s.text
	}
	switch err := s.do(ctx, api); {
	case apierrors.IsConflict(err) || apierrors.IsNotFound(err):
		c.log.Info("skipped a step, because its object has changed", "step", s.text)
	case err != nil:
		c.log.Warn("a step failed", "step", s.text, "error", err)
		return fmt.Sprintf("waiting: %s failed: %v", s.text, err)
	default:
		c.log.Info("took a step", "step", s.text)
	}
	return s.text
}

// publish updates the status ConfigMap, and records an event for each set whose status has changed.
func (c *controller) publish(ctx context.Context, o *snapshot, statuses map[string]string) error {
	if o.clusterID != "" && cmp.Or(o.status.Data[clusterIDKey], o.clusterID) == o.clusterID {
		statuses[clusterIDKey] = o.clusterID
		if c.cfg.restoreKey != "" {
			statuses[c.cfg.restoreKey] = ""
		}
	}
	data := changes{}
	for key, text := range statuses {
		if old, exists := o.status.Data[key]; !exists || old != text {
			data[key] = &text
		}
	}
	if o.datanodes == nil && o.owns(o.members) && o.status.Data[datanodesKey] != "" {
		data[datanodesKey] = nil
	}
	if len(data) == 0 {
		return nil
	}
	if err := c.kube.patch(ctx, configMaps, &o.status, patch{Data: data}); err != nil {
		return err
	}
	for _, s := range o.sets() {
		if text := data[s.key]; text != nil {
			c.log.Info("the status has changed", "name", s.Name, "status", *text)
			if err := c.kube.record(ctx, statusEvent(s, *text, o.now)); err != nil {
				c.log.Warn("can't record an event", "error", err)
			}
		}
	}
	return nil
}

func statusEvent(s *set, text string, now time.Time) *corev1.Event {
	return &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{GenerateName: s.Name + "-", Namespace: s.Namespace},
		InvolvedObject: corev1.ObjectReference{APIVersion: "apps/v1", Kind: "StatefulSet", Namespace: s.Namespace, Name: s.Name, UID: s.UID},
		Source:         corev1.EventSource{Component: program},
		Type:           corev1.EventTypeNormal,
		Reason:         "StatusChanged",
		Message:        text,
		Count:          1,
		FirstTimestamp: metav1.NewTime(now),
		LastTimestamp:  metav1.NewTime(now),
	}
}
