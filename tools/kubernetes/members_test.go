package kubernetes_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// The members of the manifests form one cluster.
func TestMembersFormACluster(t *testing.T) {
	for _, folder := range []string{"base", "tls"} {
		t.Run(folder, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			startCluster(ctx, t, folder)
		})
	}
}

// The steps of deploy/kubernetes/README.md replace a member whose volume is lost.
func TestReplaceALostVolume(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := startCluster(ctx, t, "base")

	lost := c.pods[1]
	lost.stop()
	c.loseVolume(t, lost)
	c.start(ctx, t, lost)
	<-lost.process.Done()
	if !strings.Contains(lost.process.Output(), "its data is lost") {
		t.Fatalf("the member without its data doesn't refuse to start:\n%s", lost.process.Output())
	}
	c.follow(ctx, t, "A lost volume")
	c.waitHealthy(ctx, t, "metasrv-0", "metasrv-1b", "metasrv-2")
}

// The steps of deploy/kubernetes/README.md save a backup, and set the cluster back to it.
func TestBackupAndRestore(t *testing.T) {
	inEachFolder(t, func(ctx context.Context, t *testing.T, c *cluster) {
		c.metactl(ctx, t, c.pods[0], "kv", "put", "greeting", "saved")
		c.follow(ctx, t, "Backup")
		c.metactl(ctx, t, c.pods[0], "kv", "put", "greeting", "later")
		c.follow(ctx, t, "Restore")
		c.waitHealthy(ctx, t, "metasrv-0", "metasrv-1b", "metasrv-2b")
		c.checkSurvivesLossOf(ctx, t, c.pods[0], c.pods[1])
	})
}

// The steps of deploy/kubernetes/README.md recover the cluster from its last member.
func TestRecoverALostMajority(t *testing.T) {
	inEachFolder(t, func(ctx context.Context, t *testing.T, c *cluster) {
		c.metactl(ctx, t, c.pods[0], "kv", "put", "greeting", "saved")
		for ctx.Err() == nil && !strings.Contains(c.metactl(ctx, t, c.pods[2], "kv", "get", "greeting", "--stale"), "saved") {
			time.Sleep(50 * time.Millisecond)
		}
		for _, lost := range c.pods[:2] {
			lost.stop()
			c.loseVolume(t, lost)
		}
		c.follow(ctx, t, "A lost majority")
		c.waitHealthy(ctx, t, "metasrv-0b", "metasrv-1b", "metasrv-2")
		c.checkSurvivesLossOf(ctx, t, c.pods[2], c.pods[0])
	})
}

// inEachFolder runs a test on a cluster without encryption, and on one with it.
func inEachFolder(t *testing.T, test func(context.Context, *testing.T, *cluster)) {
	t.Helper()
	t.Parallel()
	for _, folder := range []string{"base", "tls"} {
		t.Run(folder, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			test(ctx, t, startCluster(ctx, t, folder))
		})
	}
}

// checkSurvivesLossOf stops a pod, and reads a stored key in another pod. That needs the votes of
// both other members.
func (c *cluster) checkSurvivesLossOf(ctx context.Context, t *testing.T, lost, other *pod) {
	t.Helper()
	if status := c.metactl(ctx, t, other, "status"); !strings.HasPrefix(status, "healthy; 1 more member may fail") {
		t.Fatalf("metactl status --wait has not waited for the promotions:\n%s", status)
	}
	lost.stop()
	if got := c.metactl(ctx, t, other, "kv", "get", "greeting"); !strings.Contains(got, "saved") {
		t.Errorf("the greeting is %q, want saved", got)
	}
}

// chapter returns the files of pods in a chapter of deploy/kubernetes/README.md, and its commands.
func chapter(t *testing.T, title string) (files map[string]string, commands []string) {
	t.Helper()
	text, err := os.ReadFile("../../deploy/kubernetes/README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "\n**"+title+".**")
	rest, _, _ = strings.Cut(rest, "\n**")
	for _, block := range regexp.MustCompile("(?s)\n```(\\w*)\n(.*?)\n```").FindAllStringSubmatch(rest, -1) {
		if block[1] != "yaml" {
			commands = append(commands, strings.Split(block[2], "\n")...)
		} else if err := yaml.Unmarshal([]byte(block[2]), &files); err != nil {
			t.Fatal(err)
		}
	}
	if len(commands) == 0 {
		t.Fatalf("deploy/kubernetes/README.md has no steps for: %s", title)
	}
	return files, commands
}

// startCluster starts the members of a folder of deploy/kubernetes. It returns when their probes
// succeed, and metactl says that the cluster is healthy.
func startCluster(ctx context.Context, t *testing.T, folder string) *cluster {
	t.Helper()
	c := newCluster(t, load(t, folder))
	c.folder = folder
	c.writeFiles(t, c.files.Data)
	if folder == "tls" {
		c.createCertificates(t)
	}
	for _, p := range c.pods {
		c.start(ctx, t, p)
	}
	for _, p := range c.pods {
		p.waitReady(ctx, t)
	}
	c.waitHealthy(ctx, t, "metasrv-0", "metasrv-1", "metasrv-2")
	saved := c.metactl(ctx, t, c.pods[0], "snapshot", "save", c.path("first.snap"))
	if _, err := fmt.Sscanf(saved, "saved revision %d of cluster %s", new(int), &c.id); err != nil {
		t.Fatalf("no id of the cluster in %q: %v", saved, err)
	}
	return c
}

// waitReady waits until the probes of a pod succeed.
func (p *pod) waitReady(ctx context.Context, t *testing.T) {
	t.Helper()
	if !p.runs() {
		t.Fatalf("%s doesn't run", p.name)
	}
	for _, probe := range []*corev1.Probe{p.container.LivenessProbe, p.container.ReadinessProbe} {
		if probe != nil {
			waitFor(ctx, t, strings.ToLower(string(probe.HTTPGet.Scheme)), p.addrs["http"], probe.HTTPGet.Path)
		}
	}
}

// waitHealthy waits until metactl status shows a healthy cluster with these members.
func (c *cluster) waitHealthy(ctx context.Context, t *testing.T, members ...string) {
	t.Helper()
	for {
		status := c.metactl(ctx, t, c.pods[0], "status")
		shown := func(member string) bool { return strings.Contains(status, "\n"+member+" ") }
		if !slices.ContainsFunc(members, func(m string) bool { return !shown(m) }) && strings.HasPrefix(status, "healthy") {
			return
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("metactl status doesn't show a healthy cluster of %s:\n%s", strings.Join(members, ", "), status)
		}
	}
}

// waitFor waits until a probe succeeds. Kubernetes checks no certificates, either.
func waitFor(ctx context.Context, t *testing.T, scheme, addr, path string) {
	t.Helper()
	if scheme == "" {
		scheme = "http"
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+addr+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Do(req)
		if err == nil {
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
			err = fmt.Errorf("%s", resp.Status)
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("%s: %v", req.URL, err)
		}
	}
}
