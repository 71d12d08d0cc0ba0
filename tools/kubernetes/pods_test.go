package kubernetes_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

// namespace is the namespace in the variables of the pods.
const namespace = "prod"

// cluster runs the members of the manifests as processes of this machine, with the arguments, the
// variables and the files of their containers. Only names, ports and folders differ.
type cluster struct {
	*manifests
	pods []*pod
	// bin is the folder with metasrv and metactl, and root has the files of the containers.
	bin, root string
	// folder is the folder of deploy/kubernetes that was applied, and id is the id of the cluster.
	folder, id string
	// local maps the host names and shared folders of the pods to local addresses and folders.
	local *strings.Replacer
}

type pod struct {
	name string
	// addrs has the addresses of the member, by the names of their ports.
	addrs map[string]string
	// container is the pod's running container. own replaces the folder of its volume.
	container corev1.Container
	own       *strings.Replacer
	env       []string
	process   *proc.Process
	// stop interrupts the process, and waits until it has ended.
	stop func()
}

func (p *pod) runs() bool { return !p.process.Exited() }

func newCluster(t *testing.T, m *manifests) *cluster {
	t.Helper()
	c := &cluster{manifests: m, bin: os.Getenv("BIN"), root: t.TempDir()}
	if c.bin == "" {
		t.Skip("BIN doesn't name the folder with metasrv and metactl; run: make kubernetes")
	}
	container := m.members.Spec.Template.Spec.Containers[0]
	addrs, err := ports.ReserveAddrs(int(*m.members.Spec.Replicas) * len(container.Ports))
	if err != nil {
		t.Fatal(err)
	}
	var pairs []string
	for i := range int(*m.members.Spec.Replicas) {
		p := &pod{name: fmt.Sprintf("%s-%d", m.members.Name, i), addrs: map[string]string{}}
		for _, port := range container.Ports {
			p.addrs[port.Name], addrs = addrs[0], addrs[1:]
			host := p.name + "." + m.members.Spec.ServiceName
			for _, name := range []string{host, host + "." + namespace + ".svc"} {
				pairs = append(pairs, fmt.Sprintf("%s:%d", name, port.ContainerPort), p.addrs[port.Name])
			}
		}
		c.pods = append(c.pods, p)
	}
	c.local = strings.NewReplacer(append(pairs, "/etc/metasrv", c.path("/etc/metasrv"))...)
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.root, name) }

func (c *cluster) write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(c.path(name)), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(c.path(name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// writeFiles writes configuration files of pods.
func (c *cluster) writeFiles(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		c.write(t, "/etc/metasrv/"+name, c.local.Replace(text))
	}
}

func (c *cluster) loseVolume(t *testing.T, p *pod) {
	t.Helper()
	if err := os.RemoveAll(c.path("/volumes/" + p.name)); err != nil {
		t.Fatal(err)
	}
}

// start runs the container of a pod until the test ends, or until the pod is stopped.
func (c *cluster) start(ctx context.Context, t *testing.T, p *pod) {
	t.Helper()
	container := c.members.Spec.Template.Spec.Containers[0]
	volume := "/volumes/" + p.name
	c.write(t, volume+"/lost+found/file", "") // as on a new disk
	own := strings.NewReplacer("/var/lib/metasrv", c.path(volume))
	// No folder outside of the volumes can be written.
	p.env = append(ofServices(&c.clients), "TMPDIR=/nonexistent", "HOME=/nonexistent")
	known := map[string]string{}
	set := func(name, value string) {
		known[name] = value
		p.env = append(p.env, name+"="+own.Replace(c.local.Replace(value)))
	}
	expand := func(text string) string {
		return regexp.MustCompile(`\$\((\w+)\)`).ReplaceAllStringFunc(text, func(name string) string {
			if value, found := known[name[2:len(name)-1]]; found {
				return value
			}
			return name // Kubernetes leaves unknown names, too
		})
	}
	for name, value := range c.variables.Data {
		set(name, value)
	}
	for _, v := range container.Env {
		value := expand(v.Value)
		if v.ValueFrom != nil {
			value = map[string]string{"metadata.name": p.name, "metadata.namespace": namespace}[v.ValueFrom.FieldRef.FieldPath]
		}
		set(v.Name, value)
	}
	// The members share an IP address, so each has ports of its own.
	p.env = append(p.env, "METASRV_GRPC_ADDR="+p.addrs["grpc"], "METASRV_RAFT_ADDR="+p.addrs["raft"], "METASRV_HTTP_ADDR="+p.addrs["http"],
		"METACTL_ENDPOINTS="+p.addrs["grpc"])

	if len(container.Command) == 0 {
		container.Command = []string{"metasrv"} // the entrypoint of the image
	}
	ctx, stop := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, filepath.Join(c.bin, container.Command[0]), container.Command[1:]...)
	for _, arg := range container.Args {
		cmd.Args = append(cmd.Args, own.Replace(c.local.Replace(expand(arg))))
	}
	cmd.Env = p.env
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Duration(*c.members.Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second
	process, err := proc.Start(cmd, proc.Config{Dir: t.TempDir(), Name: p.name})
	if err != nil {
		stop()
		t.Fatal(err)
	}
	p.container, p.own, p.process = container, own, process
	p.stop = func() {
		stop()
		<-process.Done()
	}
	t.Cleanup(func() {
		stop()
		<-process.Done()
		if t.Failed() || strings.Contains(process.Output(), "warning") {
			t.Errorf("log of %s:\n%s", p.name, process.Output())
		}
	})
}

// metactl runs a command in a pod, as kubectl exec does, and returns its output. It repeats the
// command until it succeeds.
func (c *cluster) metactl(ctx context.Context, t *testing.T, p *pod, args ...string) string {
	t.Helper()
	for i, arg := range args {
		args[i] = c.local.Replace(arg)
	}
	for {
		cmd := exec.CommandContext(ctx, filepath.Join(c.bin, "metactl"), args...)
		cmd.Env = p.env
		out, err := cmd.CombinedOutput()
		if err == nil {
			return string(out)
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("metactl %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// ofServices returns the variables that Kubernetes sets in each container because of a Service.
func ofServices(s *corev1.Service) []string {
	prefix, ip := strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_")), "10.96.0.7"
	first := s.Spec.Ports[0].Port
	env := []string{
		fmt.Sprintf("%s_SERVICE_HOST=%s", prefix, ip), fmt.Sprintf("%s_SERVICE_PORT=%d", prefix, first),
		fmt.Sprintf("%s_PORT=tcp://%s:%d", prefix, ip, first),
	}
	for _, p := range s.Spec.Ports {
		of := fmt.Sprintf("%s_PORT_%d_TCP", prefix, p.Port)
		env = append(env, fmt.Sprintf("%s_SERVICE_PORT_%s=%d", prefix, strings.ToUpper(p.Name), p.Port),
			fmt.Sprintf("%s=tcp://%s:%d", of, ip, p.Port), of+"_PROTO=tcp", fmt.Sprintf("%s_PORT=%d", of, p.Port), of+"_ADDR="+ip)
	}
	return env
}

// createCertificates creates the files of the Secret, as deploy/kubernetes/README.md does.
func (c *cluster) createCertificates(t *testing.T) {
	t.Helper()
	folder := c.path("/etc/metasrv-tls")
	if err := os.MkdirAll(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	commands := [][]string{{"create-ca"}}
	for _, p := range c.pods {
		commands = append(commands, []string{"create-member", p.name, "--host", "127.0.0.1"})
	}
	for _, args := range commands {
		cmd := exec.CommandContext(t.Context(), filepath.Join(c.bin, "metactl"), append([]string{"cert"}, args...)...)
		cmd.Dir = folder
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("metactl cert %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
