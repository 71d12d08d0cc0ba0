package main

import (
	"context"
	"encoding/json"
	"errors"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
)

// resource is a kind of object, as the paths of the Kubernetes API name it.
type resource string

const (
	statefulSets resource = "statefulsets"
	pods         resource = "pods"
	claims       resource = "persistentvolumeclaims"
	configMaps   resource = "configmaps"
	secrets      resource = "secrets"
	events       resource = "events"
	// machines are the Nodes of Kubernetes, which have no namespace.
	machines resource = "nodes"
)

// kubernetes is the part of the Kubernetes API that the controller uses, in one namespace.
type kubernetes interface {
	get(ctx context.Context, r resource, name string, into runtime.Object) error
	list(ctx context.Context, r resource, selector string, into runtime.Object) error
	create(ctx context.Context, r resource, object runtime.Object) error
	// patch and delete return a conflict if the object has changed since it was read.
	patch(ctx context.Context, r resource, object metav1.Object, p patch) error
	delete(ctx context.Context, r resource, object metav1.Object) error
	// evict returns a conflict if the pod was replaced since it was read.
	evict(ctx context.Context, pod *corev1.Pod) error
}

// patch is a JSON merge patch.
type patch struct {
	Metadata metadataPatch `json:"metadata"`
	Spec     *specPatch    `json:"spec,omitempty"`
	// Data is for a ConfigMap, and StringData for a Secret.
	Data       changes           `json:"data,omitempty"`
	StringData map[string]string `json:"stringData,omitempty"`
}

type metadataPatch struct {
	ResourceVersion string    `json:"resourceVersion,omitempty"`
	UID             types.UID `json:"uid,omitempty"`
	Labels          changes   `json:"labels,omitempty"`
	Annotations     changes   `json:"annotations,omitempty"`
}

type specPatch struct {
	// Replicas is for a StatefulSet, and Resources for a claim.
	Replicas  *int                               `json:"replicas,omitempty"`
	Resources *corev1.VolumeResourceRequirements `json:"resources,omitempty"`
}

// changes has new values by key. A nil value removes its key.
type changes map[string]*string

// apiServer implements kubernetes. It avoids the generated clientset, which takes minutes to build.
type apiServer struct {
	client    *rest.RESTClient
	namespace string
}

func newAPIServer(cfg *rest.Config, namespace string) (apiServer, error) {
	scheme := runtime.NewScheme()
	if err := errors.Join(corev1.AddToScheme(scheme), appsv1.AddToScheme(scheme), policyv1.AddToScheme(scheme)); err != nil {
		return apiServer{}, err
	}
	cfg = rest.CopyConfig(cfg)
	cfg.GroupVersion = &corev1.SchemeGroupVersion
	cfg.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	cfg.UserAgent, cfg.Timeout = program, callTimeout
	cfg.QPS, cfg.Burst = 50, 100
	client, err := rest.RESTClientFor(cfg)
	return apiServer{client, namespace}, err
}

// at addresses a request. The request is not retried, because the next round decides again.
func (a apiServer) at(request *rest.Request, r resource) *rest.Request {
	prefix := "/api/v1"
	if r == statefulSets {
		prefix = "/apis/apps/v1"
	}
	return request.AbsPath(prefix).NamespaceIfScoped(a.namespace, r != machines).Resource(string(r)).MaxRetries(0)
}

func (a apiServer) get(ctx context.Context, r resource, name string, into runtime.Object) error {
	return a.at(a.client.Get(), r).Name(name).Do(ctx).Into(into)
}

func (a apiServer) list(ctx context.Context, r resource, selector string, into runtime.Object) error {
	return a.at(a.client.Get(), r).Param("labelSelector", selector).Do(ctx).Into(into)
}

func (a apiServer) create(ctx context.Context, r resource, object runtime.Object) error {
	return a.at(a.client.Post(), r).Body(object).Do(ctx).Error()
}

func (a apiServer) patch(ctx context.Context, r resource, object metav1.Object, p patch) error {
	p.Metadata.ResourceVersion = object.GetResourceVersion()
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return a.at(a.client.Patch(types.MergePatchType), r).Name(object.GetName()).Body(body).Do(ctx).Error()
}

func (a apiServer) delete(ctx context.Context, r resource, object metav1.Object) error {
	unchanged := &metav1.Preconditions{UID: new(object.GetUID()), ResourceVersion: new(object.GetResourceVersion())}
	return a.at(a.client.Delete(), r).Name(object.GetName()).Body(&metav1.DeleteOptions{Preconditions: unchanged}).Do(ctx).Error()
}

func (a apiServer) evict(ctx context.Context, pod *corev1.Pod) error {
	eviction := &policyv1.Eviction{
		ObjectMeta:    metav1.ObjectMeta{Name: pod.Name, Namespace: a.namespace},
		DeleteOptions: metav1.NewPreconditionDeleteOptions(string(pod.UID)),
	}
	return a.at(a.client.Post(), pods).Name(pod.Name).SubResource("eviction").Body(eviction).Do(ctx).Error()
}
