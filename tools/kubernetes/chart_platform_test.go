package kubernetes_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

func podOf(t *testing.T, objects map[string]string, name string) corev1.PodTemplateSpec {
	t.Helper()
	if objects["Deployment/"+name] != "" {
		return decode[appsv1.Deployment](t, objects, "Deployment/"+name).Spec.Template
	}
	return decode[appsv1.StatefulSet](t, objects, "StatefulSet/"+name).Spec.Template
}

// variables returns the environment of a pod. The value of a field reference is its path.
func variables(pod corev1.PodTemplateSpec) map[string]string {
	all := map[string]string{}
	for _, v := range pod.Spec.Containers[0].Env {
		all[v.Name] = v.Value
		if v.ValueFrom != nil && v.ValueFrom.FieldRef != nil {
			all[v.Name] = v.ValueFrom.FieldRef.FieldPath
		}
	}
	return all
}

func TestChartKeepsTheSettingsInThePodTemplate(t *testing.T) {
	pod := podOf(t, render(t, "--set", allOptions, "--set", "members.settings.audit-log=/var/lib/metasrv/$(A),members.settings.log-level=debug",
		"--set", "members.settings.zone=b,members.env[0].name=METASRV_LOG_LEVEL,members.env[0].value=trace",
		"--set", "members.env[1].name=METASRV_ADVERTISE_GRPC_ADDR,members.env[1].value=mine:3002"), "metasrv")
	container := pod.Spec.Containers[0]
	got := variables(pod)
	if len(got) != len(container.Env) {
		t.Errorf("server-side apply refuses a name that occurs twice: %v", container.Env)
	}
	for name, want := range map[string]string{
		"METASRV_AUDIT_LOG": "/var/lib/metasrv/$$(A)", "METASRV_LOG_LEVEL": "trace", "METASRV_ZONE": "b", "METASRV_ADVERTISE_GRPC_ADDR": "mine:3002",
	} {
		if got[name] != want {
			t.Errorf("%s is %q, want %q", name, got[name], want)
		}
	}
	other := podOf(t, render(t, "--set", allOptions, "--set", "restore.from=datanodes"), "metasrv").Spec.Containers[0]
	if len(container.EnvFrom) != 1 || container.EnvFrom[0].ConfigMapRef.Name == other.EnvFrom[0].ConfigMapRef.Name {
		t.Errorf("two revisions read the same ConfigMap: %v", container.EnvFrom)
	}
}

func TestChartTellsDatanodesTheirMachine(t *testing.T) {
	got := variables(podOf(t, render(t, "--set", "example.enabled=true"), "metasrv-datanodes"))
	if got["POD_HOST"] != "spec.nodeName" || !strings.Contains(got["METASRV_NODE_LABELS"], "host=$(POD_HOST)") {
		t.Errorf("the variables are %v", got)
	}
}

func TestChartLetsThePlatformMovePods(t *testing.T) {
	defaults := render(t, "--set", allOptions)
	other := render(t, "--set", allOptions, "--set", "disruptionBudgets=simple,tmpVolume=none")
	for _, name := range []string{"metasrv", "metasrv-datanodes", "metasrv-frontends", "metasrv-controller"} {
		if got := podOf(t, defaults, name).Annotations["cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"]; got != "tmp" {
			t.Errorf("the autoscaler may delete the volumes %q of %s", got, name)
		}
		if slices.ContainsFunc(podOf(t, other, name).Spec.Volumes, func(v corev1.Volume) bool { return v.EmptyDir != nil }) {
			t.Errorf("%s has an emptyDir", name)
		}
	}
	decode[policyv1.PodDisruptionBudget](t, defaults, "PodDisruptionBudget/metasrv-datanodes-held")
	for name, text := range other {
		if strings.HasPrefix(name, "PodDisruptionBudget/") && (strings.Contains(text, "maxUnavailable: 0") || strings.Contains(text, "metasrv.io/held")) {
			t.Errorf("%s depends on holds:\n%s", name, text)
		}
	}
}

func TestChartDeclaresPortsWithTLS(t *testing.T) {
	objects := render(t, "--set", allOptions)
	for _, name := range []string{"metasrv", "metasrv-members", "metasrv-datanodes", "metasrv-frontends"} {
		for _, port := range decode[corev1.Service](t, objects, "Service/"+name).Spec.Ports {
			if port.Name != "probes" && (port.AppProtocol == nil || !slices.Contains([]string{"tls", "https", "tcp"}, *port.AppProtocol)) {
				t.Errorf("a mesh takes the port %s of %s for plaintext", port.Name, name)
			}
		}
	}
}

func TestChartPassesLabelsAnnotationsAndInitContainers(t *testing.T) {
	objects := render(t, "--set", allOptions, "--set", "copyZones=true,commonLabels.team=a,datanodes.initContainers[0].name=prepare,frontends.replicas=null",
		"--set", "members.serviceAnnotations.a=b,frontends.serviceAnnotations.a=b,datanodes.headlessServiceAnnotations.a=b")
	for name, text := range objects {
		var object metav1.PartialObjectMetadata
		if err := yaml.Unmarshal([]byte(text), &object); err != nil || object.Labels["team"] != "a" {
			t.Errorf("%s lacks the common label: %v", name, err)
		}
	}
	for _, name := range []string{"metasrv", "metasrv-frontends", "metasrv-datanodes"} {
		if decode[corev1.Service](t, objects, "Service/"+name).Annotations["a"] != "b" {
			t.Errorf("the Service %s lacks its annotation", name)
		}
	}
	set := decode[appsv1.StatefulSet](t, objects, "StatefulSet/metasrv-datanodes").Spec
	if set.Template.Labels["team"] != "a" || set.Selector.MatchLabels["team"] != "" {
		t.Errorf("the pods have the labels %v, and the selector is %v", set.Template.Labels, set.Selector)
	}
	if first := set.Template.Spec.InitContainers; len(first) != 2 || first[1].Name != "prepare" || first[1].SecurityContext == nil {
		t.Errorf("the init containers are %v", first)
	}
	if replicas := decode[appsv1.Deployment](t, objects, "Deployment/metasrv-frontends").Spec.Replicas; replicas != nil {
		t.Errorf("the frontends have %d replicas, which belong to their autoscaler", *replicas)
	}
}

func TestChartTakesTheSpellingsOfMetactl(t *testing.T) {
	for values, want := range map[string]string{
		"cluster.dropRetention=7d":                "--drop-retention=604800s",
		"cluster.dropRetention=1 hour 30min":      "--drop-retention=5400s",
		"controller.interval=0.5 seconds":         "--interval=500ms",
		"controller.interval=250 milliseconds":    "--interval=250ms",
		"cluster.stateQuota=1.5 gib":              "--state-quota=1.5gib",
		"members.resources.limits.memory=4GiB":    `"memory":"4Gi"`,
		"cluster.stateQuota=none":                 "--state-quota=none",
		"backup.interval=2 hours":                 "value: 7200s",
		"monitoring.interval=1.5m":                "interval: 90s",
		"tableBackup.rate=0.5 MB":                 "--rate=0.5 MB",
		"datanodes.storage.size=1.5 TiB":          `storage: "1.5Ti"`,
		"members.storage.size=500mb":              `storage: "500M"`,
		"members.storage.size=20G":                `storage: "20G"`,
		"cluster.stateQuota=1073741824":           "--state-quota=1073741824",
		"cluster.dropRetention=36h,backup.to=/up": "--drop-retention=36h",
	} {
		if out, err := helmTemplate(t, "--set", allOptions, "--set", values); err != nil || !strings.Contains(out, want) {
			t.Errorf("%s doesn't give %s: %v %.300s", values, want, err, out)
		}
	}
}

func TestChartWarnsAboutAnUnquotedTag(t *testing.T) {
	if out, err := helmTemplate(t, "--set-json", "image.tag=1.10"); err == nil || !strings.Contains(out, "put it in quotes") {
		t.Errorf("the tag 1.10 gives %v: %.300s", err, out)
	}
	for tag, warns := range map[string]bool{"1.0": true, `"1.0"`: false} {
		file := filepath.Join(t.TempDir(), "values.yaml")
		if err := os.WriteFile(file, []byte("image: {tag: "+tag+"}"), 0o600); err != nil {
			t.Fatal(err)
		}
		install := exec.CommandContext(t.Context(), "helm", "install", "metasrv", "../../deploy/helm/metasrv", "--dry-run=client", "--values", file)
		install.Env = append(os.Environ(), "KUBECONFIG="+os.DevNull)
		if notes := string(must(install.Output())(t)); strings.Contains(notes, "image.tag is a number, and gives the tag 1.") != warns {
			t.Errorf("the notes for the tag %s end with %q", tag, notes[strings.Index(notes, "NOTES"):])
		}
	}
}
