package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// statusReady is the status of a set that is as wanted.
const statusReady = "ready"

// maxBackoff limits the pause before a failed step is repeated. metasrv audits each attempt.
const maxBackoff = time.Minute

// failure is the last failure of a step.
type failure struct {
	status  string
	at      time.Time
	backoff time.Duration
}

// controller runs rounds. Between them it keeps only failures, keyed by the text of the step.
type controller struct {
	cfg      config
	kube     kubernetes
	dial     func(context.Context) (metasrvClient, error)
	now      func() time.Time
	log      *slog.Logger
	failures map[string]failure
}

// loop runs rounds until ctx ends. ready is true while everything is as wanted.
func (c *controller) loop(ctx context.Context, ready *atomic.Bool) {
	for first := true; ctx.Err() == nil; first = false {
		settled, err := c.round(ctx)
		if err != nil {
			c.log.Warn("the round failed", "error", err)
		} else {
			ready.Store(settled)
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
			statuses[s.key] = "waiting: the StatefulSet is of another revision than the controller. If an upgrade has failed, repeat it or roll it back"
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
		statuses[s.key] = o.withKubectl(cmp.Or(status, statusReady))
	}
	return settled, c.publish(ctx, o, statuses)
}

// withKubectl makes the metactl commands in text run in the pod of a member.
func (o *snapshot) withKubectl(text string) string {
	return strings.ReplaceAll(text, ": metactl ", fmt.Sprintf(": kubectl -n %s exec service/%s -- metactl ", o.cfg.namespace, o.cfg.name))
}

// yieldOnFailure turns s into a wait during its backoff, so that later steps of the plan can run.
// It is for requests that metasrv may refuse for hours.
func (o *snapshot) yieldOnFailure(s step) step {
	if last := o.failures[s.text]; o.now.Sub(last.at) < last.backoff {
		return step{text: last.status}
	}
	return s
}

// take executes a step, and returns the sentence for the status.
func (c *controller) take(ctx context.Context, api clients, s step) string {
	last := c.failures[s.text]
	if s.do == nil || c.now().Sub(last.at) < last.backoff {
		return cmp.Or(last.status, s.text)
	}
	delete(c.failures, s.text)
	switch err := s.do(ctx, api); {
	case apierrors.IsConflict(err) || apierrors.IsNotFound(err):
		c.log.Info("skipped a step, because its object has changed", "step", s.text)
	case err != nil:
		c.log.Warn("a step failed", "step", s.text, "error", err)
		status := fmt.Sprintf("waiting: %s failed: %v", s.text, err)
		c.failures[s.text] = failure{status, c.now(), min(2*last.backoff+time.Second, maxBackoff)}
		return status
	default:
		c.log.Info("took a step", "step", s.text)
	}
	return s.text
}

// publish updates the status ConfigMap.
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
			c.log.Info("the status has changed", "key", key, "status", text)
			data[key] = &text
		}
	}
	if o.datanodes == nil && o.owns(o.members) && o.status.Data[datanodesKey] != "" {
		data[datanodesKey] = nil
	}
	if len(data) == 0 {
		return nil
	}
	return c.kube.patch(ctx, configMaps, &o.status, patch{Data: data})
}
