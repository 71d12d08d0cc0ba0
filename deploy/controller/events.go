package main

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The reasons of events.
const (
	reasonStep    = "Step"
	reasonFailed  = "StepFailed"
	reasonWaiting = "Waiting"
	reasonReady   = "Ready"
)

const (
	// longWait is the time without progress after which a wait becomes an event.
	longWait = 3 * time.Minute
	// eventInterval is the least time between two equal events. Kubernetes keeps them for an hour.
	eventInterval = 30 * time.Minute
)

// progress is what the controller remembers about a set, for events and metrics only.
type progress struct {
	// at is the last round that took a new step or found the set as wanted.
	at       time.Time
	lastStep string
	// unsettled is set from a step or a long wait until the set is as wanted.
	unsettled bool
	// published has the times of recent events, by their message. All waits share one key.
	published map[string]time.Time
}

// outcome is the result of a round for one set.
type outcome struct {
	// status is "" if there was nothing to do.
	status  string
	result  stepResult
	settled bool
}

// track updates the progress of s, and publishes its events and metrics.
func (c *controller) track(ctx context.Context, o *snapshot, s *set, out outcome) {
	p := c.progress[s.key]
	if p == nil {
		p = &progress{at: o.now, published: map[string]time.Time{}}
		c.progress[s.key] = p
	}
	switch {
	case out.result == stepFailed:
		c.publishEvent(ctx, s, p, corev1.EventTypeWarning, reasonFailed, out.status)
	case out.result == stepTaken && out.status != p.lastStep:
		p.at = o.now
		p.lastStep = out.status
		p.unsettled = true
		c.publishEvent(ctx, s, p, corev1.EventTypeNormal, reasonStep, out.status)
	case out.settled && p.unsettled && out.status == "":
		p.unsettled = false
		p.lastStep = ""
		clear(p.published)
		c.publishEvent(ctx, s, p, corev1.EventTypeNormal, reasonReady, "the pods match the values")
	case !out.settled && o.now.Sub(p.at) >= longWait:
		p.unsettled = true
		c.publishEvent(ctx, s, p, corev1.EventTypeWarning, reasonWaiting, out.status)
	}
	if out.settled {
		p.at = o.now
	}
	c.metrics.observeSet(o, s, out.result, o.now.Sub(p.at))
}

// publishEvent adds an event to the StatefulSet, unless it repeats a recent one. A failure is only
// logged.
func (c *controller) publishEvent(ctx context.Context, s *set, p *progress, kind, reason, status string) {
	now := c.now()
	maps.DeleteFunc(p.published, func(_ string, at time.Time) bool { return now.Sub(at) >= eventInterval })
	message := strings.TrimPrefix(status, waitPrefix)
	key := message
	if reason == reasonWaiting { // its text may change in each round
		key = reason
	}
	if _, repeats := p.published[key]; repeats {
		return
	}
	p.published[key] = now
	err := c.kube.create(ctx, events, &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Name: fmt.Sprintf("%s.%x", s.Name, now.UnixNano())},
		InvolvedObject: corev1.ObjectReference{APIVersion: "apps/v1", Kind: "StatefulSet", Namespace: c.cfg.namespace, Name: s.Name, UID: s.UID},
		Source:         corev1.EventSource{Component: program},
		Type:           kind,
		Reason:         reason,
		Message:        message,
		FirstTimestamp: metav1.NewTime(now),
		LastTimestamp:  metav1.NewTime(now),
		Count:          1,
	})
	if err != nil {
		c.log.Warn("can't publish an event", "error", err)
	}
}
