// Package kubernetes_test checks the Helm chart and the manifests. make kubernetes runs it.
package kubernetes_test

import (
	"path/filepath"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"
)

// manifests has the objects that "kubectl apply -k" creates.
type manifests struct {
	clients, peers corev1.Service
	// variables has the settings that all members share, and files has the file of each pod.
	variables, files corev1.ConfigMap
	members          appsv1.StatefulSet
	budget           policyv1.PodDisruptionBudget
}

// load reads a folder of deploy/kubernetes. It fails the test for fields that Kubernetes doesn't
// know, and for fields that appear twice.
func load(t *testing.T, folder string) *manifests {
	t.Helper()
	objects, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), filepath.Join("../../deploy/kubernetes", folder))
	if err != nil {
		t.Fatal(err)
	}
	var m manifests
	known := map[string]any{
		"Service/metasrv": &m.clients, "Service/metasrv-members": &m.peers,
		"ConfigMap/metasrv": &m.variables, "ConfigMap/metasrv-members": &m.files, "StatefulSet/metasrv": &m.members, "PodDisruptionBudget/metasrv": &m.budget,
	}
	for _, object := range objects.Resources() {
		name := object.GetKind() + "/" + object.GetName()
		text, err := object.AsYAML()
		if err != nil {
			t.Fatal(err)
		}
		if known[name] == nil {
			t.Fatalf("%s is not checked", name)
		}
		if err := yaml.UnmarshalStrict(text, known[name]); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		delete(known, name)
	}
	for name := range known {
		t.Errorf("there is no %s", name)
	}
	return &m
}

// The objects refer to each other by names that exist.
func TestManifestsFitTogether(t *testing.T) {
	for _, folder := range []string{"base", "tls"} {
		t.Run(folder, func(t *testing.T) {
			m := load(t, folder)
			pod := m.members.Spec.Template
			for of, selector := range map[string]map[string]string{
				"Service/metasrv": m.clients.Spec.Selector, "Service/metasrv-members": m.peers.Spec.Selector,
				"PodDisruptionBudget": m.budget.Spec.Selector.MatchLabels, "StatefulSet": m.members.Spec.Selector.MatchLabels,
				"podAntiAffinity": pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].LabelSelector.MatchLabels,
			} {
				for label, value := range selector {
					if pod.Labels[label] != value || len(selector) == 0 {
						t.Errorf("%s selects %s=%s, but the pods have %v", of, label, value, pod.Labels)
					}
				}
			}
			if m.members.Spec.ServiceName != m.peers.Name || m.peers.Spec.ClusterIP != corev1.ClusterIPNone || !m.peers.Spec.PublishNotReadyAddresses {
				t.Error("new members can't find each other")
			}
			if m.members.Spec.MinReadySeconds == 0 {
				t.Error("an update stops the next member as soon as the last one is ready")
			}
			container, ports := pod.Spec.Containers[0], map[string]bool{}
			if from := container.EnvFrom[0].ConfigMapRef.Name; from != m.variables.Name {
				t.Errorf("there are no variables %s", from)
			}
			for _, p := range container.Ports {
				ports[p.Name] = true
			}
			for _, p := range append(m.clients.Spec.Ports, m.peers.Spec.Ports...) {
				if !ports[p.TargetPort.StrVal] {
					t.Errorf("no container has the port %s", p.TargetPort.String())
				}
			}
			volumes := map[string]bool{}
			for _, v := range pod.Spec.Volumes {
				volumes[v.Name] = true
				if v.ConfigMap != nil && v.ConfigMap.Name != m.files.Name {
					t.Errorf("there are no files %s", v.ConfigMap.Name)
				}
			}
			for _, v := range m.members.Spec.VolumeClaimTemplates {
				volumes[v.Name] = true
			}
			for _, mount := range container.VolumeMounts {
				if !volumes[mount.Name] {
					t.Errorf("there is no volume %s", mount.Name)
				}
			}
		})
	}
}
