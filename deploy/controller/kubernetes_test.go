package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
)

func TestRequestsToAPIServer(t *testing.T) {
	requests := make(chan string, 20)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- fmt.Sprintf("%s %s %s %s", r.Method, r.URL, r.Header.Get("Content-Type"), body)
		w.Header().Set("Content-Type", "application/json")
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "statefulsets") {
			fmt.Fprint(w, `{"kind":"StatefulSet","apiVersion":"apps/v1","metadata":{"name":"x","resourceVersion":"4"}}`)
			return
		}
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"kind":"Status","apiVersion":"v1","status":"Failure","code":429,"message":"not now"}`)
	}))
	defer server.Close()
	api, err := newAPIServer(&rest.Config{Host: server.URL}, "ns")
	if err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	var s appsv1.StatefulSet
	if err := api.get(ctx, statefulSets, "x", &s); err != nil {
		t.Fatal(err)
	}
	<-requests
	check := func(err error, parts ...string) {
		t.Helper()
		if !apierrors.IsTooManyRequests(err) || err.Error() != "not now" || len(requests) != 1 {
			t.Fatalf("%d requests, error %v", len(requests), err)
		}
		request := <-requests
		for _, part := range parts {
			if !strings.Contains(request, part) {
				t.Errorf("%s lacks %s", request, part)
			}
		}
	}
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "x-0", UID: "u", ResourceVersion: "5"}}
	check(api.patch(ctx, statefulSets, &s, patch{Metadata: metadataPatch{Annotations: changes{"a": nil}}, Spec: &specPatch{Replicas: new(0)}}),
		"PATCH /apis/apps/v1/namespaces/ns/statefulsets/x?",
		`merge-patch+json {"metadata":{"resourceVersion":"4","annotations":{"a":null}},"spec":{"replicas":0}}`)
	check(api.list(ctx, claims, "a=b", &corev1.PersistentVolumeClaimList{}), "GET /api/v1/namespaces/ns/persistentvolumeclaims?labelSelector=a%3Db")
	check(api.get(ctx, machines, "m", &corev1.Node{}), "GET /api/v1/nodes/m?")
	check(api.create(ctx, events, &corev1.Event{Reason: "Step"}), "POST /api/v1/namespaces/ns/events?", `"kind":"Event"`, `"reason":"Step"`)
	check(api.delete(ctx, pods, pod), "DELETE /api/v1/namespaces/ns/pods/x-0?", `"apiVersion":"v1","preconditions":{"uid":"u","resourceVersion":"5"}`)
	check(api.evict(ctx, pod), "POST /api/v1/namespaces/ns/pods/x-0/eviction?", `"kind":"Eviction","apiVersion":"policy/v1"`, `"preconditions":{"uid":"u"}`)
}
