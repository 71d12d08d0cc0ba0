package main

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// step is the result of a plan: an action, a reason to wait, or nothing if it is the zero value.
type step struct {
	// text is the sentence for the status.
	text string
	do   action
	// remedy ends the status if the action fails.
	remedy string
	// optional is set if the set is as wanted even without this step.
	optional bool
}

type action func(context.Context, clients) error

type clients struct {
	kube    kubernetes
	metasrv metasrvClient
}

// waitPrefix begins each status that is no action.
const waitPrefix = "waiting: "

func wait(reason string) step { return step{text: waitPrefix + reason} }

// firstOf returns the first action, or else the first reason to wait. So waiting for one thing
// never keeps the controller from another.
func firstOf(steps ...step) (first step) {
	for _, s := range steps {
		if s.do != nil {
			s.optional = s.optional && (first.text == "" || first.optional)
			return s
		}
		if first.text == "" {
			first = s
		}
	}
	return first
}

// call returns a step that calls a method of metasrvClient.
func call[Request, Response fmt.Stringer](
	text string, method func(metasrvClient, context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) step {
	return step{text: text, do: func(ctx context.Context, api clients) error {
		_, err := method(api.metasrv, ctx, request)
		return err
	}}
}

func change(text string, r resource, object metav1.Object, p patch) step {
	return step{text: text, do: func(ctx context.Context, api clients) error { return api.kube.patch(ctx, r, object, p) }}
}

func remove(text string, r resource, object metav1.Object) step {
	return step{text: text, do: func(ctx context.Context, api clients) error { return api.kube.delete(ctx, r, object) }}
}

func annotate(text string, r resource, object metav1.Object, annotations changes) step {
	return change(text, r, object, patch{Metadata: metadataPatch{Annotations: annotations}})
}

func (s *set) scale(replicas int) step {
	return change(fmt.Sprintf("scaling from %d to %d pods", s.replicas(), replicas), statefulSets, s, patch{
		Metadata: metadataPatch{Annotations: changes{replicasKey: new(strconv.Itoa(replicas))}},
		Spec:     &specPatch{Replicas: &replicas},
	})
}

func (p *slot) retire() step {
	return annotate("retiring the claim "+p.claim.Name, claims, p.claim, changes{retiredKey: new("true")})
}
