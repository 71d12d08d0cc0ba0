package e2e_test

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	kubeContext   = flag.String("context", "", "context of the kubeconfig; the current one is never used")
	image         = flag.String("image", "", "NAME:TAG of an image with metasrv, metactl, metasrv-controller, tsdb, kv and writer")
	releasedChart = flag.String("released-chart", "", "folder with the chart of the latest release")
	releasedImage = flag.String("released-image", "", "NAME:TAG of an image with the programs of that release")
	wrapper       = flag.String("wrapper", "", "command that runs kubectl and helm")
	keep          = flag.Bool("keep", false, "keep the namespace of a failed test")
)

const (
	currentChart = "../../../deploy/helm/metasrv"
	// timeout limits each wait for the cluster.
	timeout = 12 * time.Minute
)

// release is an installation of the chart with the name metasrv.
type release struct {
	namespace string
	tls       bool
	// chart and image are what the next install or upgrade uses.
	chart, image string
}

// newRelease creates a namespace with restricted Pod Security, which ends with the test.
func newRelease(t *testing.T) *release {
	t.Helper()
	if *kubeContext == "" || *image == "" {
		t.Skip("no cluster is named: make kubernetes-e2e CONTEXT=NAME")
	}
	t.Parallel()
	r := &release{namespace: "metasrv-e2e-" + strings.ToLower(rand.Text()[:6]), chart: currentChart, image: *image}
	t.Log("namespace", r.namespace)
	r.kubectl(t, "create", "namespace", r.namespace)
	t.Cleanup(func() {
		if t.Failed() {
			r.logState(t)
		}
		if !t.Failed() || !*keep {
			r.kubectl(t, "delete", "namespace", r.namespace, "--wait=false")
		}
	})
	r.kubectl(t, "label", "namespace", r.namespace, "pod-security.kubernetes.io/enforce=restricted")
	return r
}

// run returns the standard output of a command, also if the command fails.
func run(input string, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout+time.Minute)
	defer cancel()
	all := append(strings.Fields(*wrapper), args...)
	cmd := exec.CommandContext(ctx, all[0], all[1:]...)
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = strings.NewReader(input), &stderr, time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (r *release) pipeToKubectl(input string, args ...string) (string, error) {
	return run(input, append([]string{"kubectl", "--context", *kubeContext, "--namespace", r.namespace}, args...))
}

func (r *release) tryKubectl(args ...string) (string, error) {
	return r.pipeToKubectl("", args...)
}

// allOutput returns what kubectl prints, with the standard error if it fails.
func (r *release) allOutput(args ...string) string {
	out, err := r.tryKubectl(args...)
	if err != nil {
		_, out, _ = strings.Cut(err.Error(), "\n")
	}
	return out
}

func (r *release) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	out, err := r.tryKubectl(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (r *release) tryMetactl(args ...string) (string, error) {
	return r.tryKubectl(append([]string{"exec", "metasrv-0", "--", "metactl"}, args...)...)
}

func (r *release) metactl(t *testing.T, args ...string) string {
	t.Helper()
	out, err := r.tryMetactl(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (r *release) tryHelm(command string, args ...string) error {
	common := []string{"helm", command, "metasrv", "--kube-context", *kubeContext, "--namespace", r.namespace, "--timeout", timeout.String()}
	if command != "rollback" {
		common = append(common, r.chart)
	}
	_, err := run("", slices.Concat(common, args))
	return err
}

func (r *release) helm(t *testing.T, command string, args ...string) {
	t.Helper()
	if err := r.tryHelm(command, args...); err != nil {
		t.Fatal(err)
	}
}

// imageValues returns the values that set each of the named images to the release's image.
func (r *release) imageValues(names ...string) string {
	repository, tag, _ := strings.CutLast(r.image, ":")
	var values []string
	for _, name := range names {
		values = append(values, name+".repository="+repository, name+".tag="+tag)
	}
	return strings.Join(values, ",")
}

// install installs the example database, and starts the writer.
func (r *release) install(t *testing.T, values string) {
	t.Helper()
	start := time.Now()
	images := r.imageValues("image", "example.image")
	r.helm(t, "install", "--wait", "--values", "testdata/values.yaml", "--set-string", images, "--set", fmt.Sprint("tls.enabled=", r.tls), "--set", values)
	t.Logf("installed in %s", time.Since(start).Round(time.Second))
	r.wantSize(t, 3, 3)
	r.startWriter(t)
}

// upgrade changes values, and waits until the cluster matches them.
func (r *release) upgrade(t *testing.T, values string) {
	t.Helper()
	r.helm(t, "upgrade", "--reuse-values", "--wait", "--set", values)
}

func (r *release) beginUpgrade(t *testing.T, values string) {
	t.Helper()
	r.helm(t, "upgrade", "--reuse-values", "--set", values)
}

// rollBack returns to the previous values, and waits until the cluster matches them.
func (r *release) rollBack(t *testing.T) {
	t.Helper()
	start := time.Now()
	r.helm(t, "rollback", "--wait")
	t.Logf("rolled back in %s", time.Since(start).Round(time.Second))
}

func (r *release) logState(t *testing.T) {
	t.Helper()
	for _, command := range []string{
		"get pods,pvc,pdb", "describe configmap metasrv-status", "logs --tail=30 deployment/metasrv-controller",
		"logs --tail=30 writer", "logs --tail=30 metasrv-0", "exec metasrv-0 -- metactl status",
	} {
		t.Logf("kubectl %s\n%s", command, r.allOutput(strings.Fields(command)...))
	}
}

// eventually waits until check succeeds.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
	}
}

// consistently checks for longer than minReadySeconds and the DNS cache that something holds.
func consistently(t *testing.T, check func() error) {
	t.Helper()
	for end := time.Now().Add(45 * time.Second); time.Now().Before(end); time.Sleep(3 * time.Second) {
		if err := check(); err != nil {
			t.Fatal(err)
		}
	}
}
