package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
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

// controller runs rounds. Of what it keeps between them, only the failures affect its plans.
type controller struct {
	cfg  config
	kube kubernetes
	dial func(context.Context) (metasrvClient, error)
	// probe returns an error unless a member responds at a gRPC address.
	probe   func(ctx context.Context, addr string) error
	now     func() time.Time
	started time.Time
	log     *slog.Logger
	metrics *metrics
	// failures is keyed by the text of the step, and progress by the key of the set.
	failures map[string]failure
	progress map[string]*progress
}

func newController(cfg config, kube kubernetes, d dialer, log *slog.Logger) *controller {
	return &controller{
		cfg: cfg, kube: kube, dial: d.dial, probe: d.probe, now: time.Now, started: time.Now(), log: log, metrics: newMetrics(),
		failures: map[string]failure{}, progress: map[string]*progress{},
	}
}

// loop runs rounds until ctx ends. ready is true while everything is as wanted.
func (c *controller) loop(ctx context.Context, ready *atomic.Bool) {
	for first := true; ctx.Err() == nil; first = false {
		settled, err := c.round(ctx)
		c.metrics.observeRound(c.now(), err)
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
	var problem string
	if err := c.copyZones(ctx); err != nil {
		problem = "can't copy the zones of machines: " + err.Error()
	}
	o, err := c.observeKubernetes(ctx)
	if err != nil {
		return false, err
	}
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
		c.probeMembers(ctx, o)
	}
	for _, s := range o.sets() {
		s.problem = o.firstProblem(s.active())
	}
	settled = true
	statuses := map[string]string{}
	for _, s := range o.sets() {
		out := c.reconcile(ctx, api, o, s)
		if s == o.members && problem != "" && o.owns(s) {
			out = outcome{status: problem}
		}
		out.status = o.withKubectl(out.status)
		c.track(ctx, o, s, out)
		settled = settled && out.settled
		statuses[s.key] = cmp.Or(out.status, statusReady)
	}
	return settled, c.publish(ctx, o, statuses)
}

// reconcile takes the next step for s, and updates the marks of its pods.
func (c *controller) reconcile(ctx context.Context, api clients, o *snapshot, s *set) outcome {
	if !o.owns(s) {
		return outcome{status: waitPrefix + "the StatefulSet is of another revision than the controller. If an upgrade has failed, repeat it or roll it back"}
	}
	o.checkStops(ctx, api.metasrv, s)
	out := c.take(ctx, api, o.plan(s))
	for _, mark := range slices.Concat(o.planMarks(s), o.recordStorage(s)) {
		c.take(ctx, api, mark)
	}
	if s == o.members {
		if setting := c.take(ctx, api, o.planSettings()); out.settled && setting.status != "" {
			return setting
		}
	}
	return out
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

// stepResult is what became of an action. It is empty for a wait, and for a skipped action.
type stepResult string

const (
	stepTaken  stepResult = "taken"
	stepFailed stepResult = "failed"
)

// take executes a step.
func (c *controller) take(ctx context.Context, api clients, s step) outcome {
	out := outcome{status: s.text, settled: s.text == "" || s.optional}
	last := c.failures[s.text]
	if s.do == nil || c.now().Sub(last.at) < last.backoff {
		out.status = cmp.Or(last.status, s.text)
		return out
	}
	delete(c.failures, s.text)
	switch err := s.do(ctx, api); {
	case apierrors.IsConflict(err) || apierrors.IsNotFound(err):
		c.log.Info("skipped a step, because its object has changed", "step", s.text)
	case err != nil:
		c.log.Warn("a step failed", "step", s.text, "error", err)
		out.status = fmt.Sprintf("%s%s failed: %v%s", waitPrefix, s.text, err, s.remedy)
		out.result = stepFailed
		c.failures[s.text] = failure{out.status, c.now(), min(2*last.backoff+time.Second, maxBackoff)}
	default:
		c.log.Info("took a step", "step", s.text)
		out.result = stepTaken
	}
	return out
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
