package kubernetes_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"
)

// allOptions turns on all parts of the chart.
const allOptions = "example.enabled=true,tls.enabled=true,monitoring.enabled=true,networkPolicy.enabled=true," +
	"backup.existingClaim=backups,backup.instanceRole=true,restore.from=/backups,datanodes.autoscaling.enabled=true," +
	"tableBackup.enabled=true,tableBackup.location=s3://backups/rows"

func helmTemplate(t *testing.T, args ...string) (string, error) {
	t.Helper()
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip("helm is not installed")
	}
	common := []string{"template", "metasrv", "../../deploy/helm/metasrv", "--kube-version=1.34.0"}
	out, err := exec.CommandContext(t.Context(), "helm", append(common, args...)...).CombinedOutput()
	return string(out), err
}

// render returns the objects of the chart by KIND/NAME.
func render(t *testing.T, args ...string) map[string]string {
	t.Helper()
	out, err := helmTemplate(t, args...)
	if err != nil {
		t.Fatal(out)
	}
	objects := map[string]string{}
	for text := range strings.SplitSeq(out, "\n---\n") {
		var object metav1.PartialObjectMetadata
		if err := yaml.Unmarshal([]byte(text), &object); err != nil {
			t.Fatal(err)
		}
		objects[object.Kind+"/"+object.Name] = text
	}
	return objects
}

func decode[T any](t *testing.T, objects map[string]string, name string) (object T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(objects[name]), &object); err != nil || objects[name] == "" {
		t.Fatalf("%s is missing or wrong: %v", name, err)
	}
	return object
}

func TestChartRefusesWrongValues(t *testing.T) {
	for values, want := range map[string]string{
		"members.replica=5":                                      "replica",
		"members.replicas=4":                                     "replicas",
		"members.settings.data-dir=/tmp":                         "data-dir",
		"datanodes.enabled=true":                                 "datanodes.image.repository",
		"frontends.enabled=true,frontends.image.repository=mine": "frontends.ports",
		"tls.enabled=true,tls.issuer=cert-manager":               "tls.issuerRef.name",
		"tableBackup.enabled=true":                               "tableBackup.location",
		"tableBackup.enabled=true,tableBackup.location=/rows":    "tableBackup.existingClaim",
		"cluster.stateQuota=1\\,5GiB":                            "stateQuota",
		"cluster.dropRetention=a week":                           "dropRetention",
		"backup.interval=0s":                                     "interval",
		"members.storage.size=10m":                               "size",
		"backup.to=bucket":                                       "backup",
		"restore.clusterID=4830896148323016013":                  "clusterID",
		"fullnameOverride=" + strings.Repeat("x", 43):            "42 characters",
		allOptions + ",datanodes.autoscaling.minReplicas=10":     "maxReplicas",
	} {
		if out, err := helmTemplate(t, "--set", values); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: want an error about %s, got %v: %.300s", values, want, err, out)
		}
	}
}

func TestChartSetsOnlyKnownFlags(t *testing.T) {
	file := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(file, []byte("\ufeffmembers:\r\n  settings: {log-entries: 2000000}\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	help := string(must(exec.CommandContext(t.Context(), filepath.Join(os.Getenv("BIN"), "metasrv"), "server", "--help").Output())(t))
	for _, values := range []string{"", allOptions} {
		settings := variables(podOf(t, render(t, "--set", values, "--values", file), "metasrv"))
		if got := settings["METASRV_LOG_ENTRIES"]; got != "2000000" {
			t.Errorf("a large number has become %q", got)
		}
		for variable := range settings {
			flag := strings.ToLower(strings.NewReplacer("METASRV_", "--", "_", "-").Replace(variable))
			if strings.HasPrefix(variable, "METASRV_") && !strings.Contains(help, flag+" ") {
				t.Errorf("metasrv server has no flag %s", flag)
			}
		}
	}
}

func TestChartRestartsPodsOnlyForTheirSettings(t *testing.T) {
	before := render(t, "--set", allOptions)
	for values, restarted := range map[string]string{
		"members.replicas=5,datanodes.replicas=5,cluster.stateQuota=1GiB": "",
		"tableBackup.enabled=false":                                       "",
		"members.storage.size=1TiB,members.storage.initialSize=10Gi":      "",
		"members.replicas=1":                                              "",
		"members.settings.log-level=debug":                                "metasrv",
		"restore.id=2":                                                    "metasrv",
		"example.image.tag=next":                                          "metasrv-datanodes",
	} {
		after := render(t, "--set", allOptions, "--set", values)
		for _, name := range []string{"metasrv", "metasrv-datanodes"} {
			old, set := decode[appsv1.StatefulSet](t, before, "StatefulSet/"+name), decode[appsv1.StatefulSet](t, after, "StatefulSet/"+name)
			if changed := !reflect.DeepEqual(old.Spec, set.Spec); changed != (name == restarted) {
				t.Errorf("%s: %s has changed: %t", values, name, changed)
			}
			if set.Spec.Replicas != nil {
				t.Errorf("%s has replicas, which belong to the controller", name)
			}
		}
	}
}

func TestChartProvidesEachMountedCertificate(t *testing.T) {
	byController := render(t, "--set", allOptions)
	byCertManager := render(t, "--set", allOptions, "--set", "tls.issuer=cert-manager,tls.issuerRef.name=ca")
	volumes := slices.Concat(
		decode[appsv1.StatefulSet](t, byController, "StatefulSet/metasrv").Spec.Template.Spec.Volumes,
		decode[appsv1.StatefulSet](t, byController, "StatefulSet/metasrv-datanodes").Spec.Template.Spec.Volumes,
		decode[appsv1.Deployment](t, byController, "Deployment/metasrv-frontends").Spec.Template.Spec.Volumes,
	)
	volumes = slices.DeleteFunc(volumes, func(v corev1.Volume) bool { return v.Secret == nil })
	if len(volumes) != 4 {
		t.Errorf("want the certificates of members, admins, datanodes and frontends, got %v", volumes)
	}
	for _, volume := range volumes {
		name := volume.Secret.SecretName
		role := decode[corev1.Secret](t, byController, "Secret/"+name).Annotations["metasrv.io/role"]
		if !strings.Contains(byCertManager["Certificate/metasrv-"+role], "secretName: "+name) {
			t.Errorf("cert-manager doesn't fill %s", name)
		}
	}
}

func TestChartRunsAnyDatanode(t *testing.T) {
	objects := render(t, "--set", "datanodes.enabled=true,datanodes.image.repository=mine,datanodes.image.tag=7,datanodes.args={serve},"+
		"datanodes.readinessProbe.tcpSocket.port=9,datanodes.antiAffinity=required,podSecurityContext.runAsUser=null")
	pod := decode[appsv1.StatefulSet](t, objects, "StatefulSet/metasrv-datanodes").Spec.Template.Spec
	container := pod.Containers[0]
	if container.Image != "mine:7" || len(container.Command) != 0 || !slices.Equal(container.Args, []string{"serve"}) {
		t.Errorf("the pod runs %s %v %v", container.Image, container.Command, container.Args)
	}
	if probe := container.ReadinessProbe; probe.HTTPGet != nil || probe.TCPSocket == nil {
		t.Errorf("the probe was not replaced: %v", probe)
	}
	if pod.SecurityContext.RunAsUser != nil || len(pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution) != 1 {
		t.Errorf("want no fixed user, and required anti-affinity: %v %v", pod.SecurityContext, pod.Affinity)
	}
}

func tableBackupPod(t *testing.T, objects map[string]string) corev1.PodTemplateSpec {
	t.Helper()
	job := decode[batchv1.CronJob](t, objects, "CronJob/metasrv-backup").Spec
	pod := job.JobTemplate.Spec.Template
	if job.ConcurrencyPolicy != batchv1.ForbidConcurrent || pod.Spec.RestartPolicy != corev1.RestartPolicyNever {
		t.Errorf("the job has the policies %q and %q", job.ConcurrencyPolicy, pod.Spec.RestartPolicy)
	}
	decode[corev1.ServiceAccount](t, objects, "ServiceAccount/"+pod.Spec.ServiceAccountName)
	return pod
}

func TestChartBacksUpNoTablesByDefault(t *testing.T) {
	for _, values := range []string{"", "tableBackup=null"} { // null is like the values of an earlier chart
		if job := render(t, "--set", values)["CronJob/metasrv-backup"]; job != "" {
			t.Errorf("%q gives %s", values, job)
		}
	}
}

func TestChartBacksUpAllTablesAsAnAdmin(t *testing.T) {
	objects := render(t, "--set", allOptions, "--set", "tableBackup.credentialsSecret=aws")
	pod := tableBackupPod(t, objects)
	container := pod.Spec.Containers[0]
	const want = "metactl table backup --to=s3://backups/rows --keep=7 --all"
	if got := strings.Join(slices.Concat(container.Command, container.Args), " "); got != want {
		t.Errorf("the job runs %q, want %q", got, want)
	}
	if len(container.EnvFrom) != 1 || container.EnvFrom[0].SecretRef.Name != "aws" {
		t.Errorf("the job gets its credentials from %v", container.EnvFrom)
	}
	isAdmin := slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Secret != nil && v.Secret.SecretName == "metasrv-admin-tls" })
	if !isAdmin || !slices.Contains(container.Env, corev1.EnvVar{Name: "METACTL_CERT", Value: "/etc/metasrv-tls/tls.crt"}) {
		t.Errorf("the job lacks the certificate of an admin: %v %v", pod.Spec.Volumes, container.Env)
	}
	for _, name := range []string{"NetworkPolicy/metasrv-members", "NetworkPolicy/metasrv-datanodes"} {
		admitted := decode[networkingv1.NetworkPolicy](t, objects, name).Spec.Ingress[0].From[0].PodSelector
		if !labels.SelectorFromSet(admitted.MatchLabels).Matches(labels.Set(pod.Labels)) {
			t.Errorf("%s doesn't admit the job", name)
		}
	}
}

func TestChartBacksUpNamedTablesToAVolume(t *testing.T) {
	pod := tableBackupPod(t, render(t, "--set", "tableBackup.enabled=true,tableBackup.existingClaim=rows,tableBackup.tables={a,b}",
		"--set", "tableBackup.keep=0,tableBackup.rate=50MiB,tableBackup.parallel=2,tableBackup.allowPlaintext=true")).Spec
	container := pod.Containers[0]
	if got, want := strings.Join(container.Args, " "), "--to=/backups --parallel=2 --rate=50MiB --allow-plaintext -- a b"; got != want {
		t.Errorf("the arguments are %q, want %q", got, want)
	}
	if mount, volume := container.VolumeMounts[0], pod.Volumes[0]; mount.MountPath != "/backups" || volume.PersistentVolumeClaim.ClaimName != "rows" {
		t.Errorf("the job mounts %v from %v", mount, volume)
	}
}
