package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// bundleOf runs "metactl debug bundle" in a new folder.
func bundleOf(ctx context.Context, t *testing.T, c *fakeCluster, args ...string) (code int, out, errOut string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	var endpoints []string
	for _, m := range c.members {
		endpoints = append(endpoints, m.addr)
	}
	code = run(ctx, ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &stdout, Err: &stderr}),
		append([]string{"debug", "bundle", "--duration", "0", "--timeout", ctltest.Timeout.String(), "--endpoints",
			strings.Join(endpoints, ",")}, args...), noVariables)
	return code, stdout.String(), stderr.String()
}

// unpack returns the files of a bundle. Their names lack the folder that all have in common.
func unpack(t *testing.T, archive io.Reader) map[string]string {
	t.Helper()
	zip, err := gzip.NewReader(archive)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for r := tar.NewReader(zip); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		folder, name, _ := strings.Cut(header.Name, "/")
		if !strings.HasPrefix(folder, "metasrv-debug-77-") {
			t.Errorf("the file %s is not in the folder of cluster 77", header.Name)
		}
		files[name] = string(text)
	}
}

// A bundle has the files of the other members, even if some don't respond or run an earlier
// release. The fake members have no RPC that sends files, like those of an earlier release.
func TestBundleSaysWhatIsMissing(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	c.members[2].stop()
	folder := t.TempDir()
	code, out, errOut := bundleOf(t.Context(), t, c, "--output", folder)
	if code != 0 {
		t.Fatalf("it ends with %d: %s", code, errOut)
	}
	path := strings.TrimSpace(out)
	if filepath.Dir(path) != folder {
		t.Errorf("the bundle is %s, want it in %s", path, folder)
	}
	archive, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	files := unpack(t, archive)
	for name, want := range map[string]string{
		"m1/member.error.txt": "earlier release", "m3/member.error.txt": "connection refused",
		"cluster/nodes.json": `"10.0.1.1:4001"`, "cluster/status.txt": "metactl member remove m3\n", "cluster/audit.json": `"calls"`,
		"cluster/events.txt": "node 2 went down", "cluster/events.json": `"node_down"`,
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s has %q, want %s", name, files[name], want)
		}
	}
	if text := files["cluster/status.txt"]; !strings.HasPrefix(text, "degraded") {
		t.Errorf("cluster/status.txt doesn't begin with the health status: %s", text)
	}
	if text := files["cluster/status.json"]; !json.Valid([]byte(text)) {
		t.Errorf("cluster/status.json is not JSON: %s", text)
	}
	var m struct {
		Files []struct{ Name, Error string }
	}
	if err := json.Unmarshal([]byte(files["manifest.json"]), &m); err != nil {
		t.Fatal(err)
	}
	for _, f := range m.Files {
		_, is := files[f.Name]
		_, failed := files[f.Name+".error.txt"]
		if failed != (f.Error != "") || !is && !failed {
			t.Errorf("the manifest has %+v, but the file is there: %t, and its error: %t", f, is, failed)
		}
	}
	if !strings.Contains(errOut, "missing: see manifest.json") {
		t.Errorf("it says\n%s", errOut)
	}
}

// Debug sends a log, and then waits for a profile. Without profiling, the member is of an earlier
// release.
func (f fakeMaintenance) Debug(r *metasrvpb.DebugRequest, s grpc.ServerStreamingServer[metasrvpb.DebugResponse]) error {
	if f.cluster.profiling == nil {
		return f.UnimplementedMaintenanceServer.Debug(r, s)
	}
	if err := s.Send(&metasrvpb.DebugResponse{File: "log.txt", Chunk: []byte("a line\n")}); err != nil {
		return err
	}
	f.cluster.profiling <- struct{}{}
	<-s.Context().Done()
	return s.Context().Err()
}

func TestInterruptedBundleIsValid(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	c.profiling = make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for range c.members {
			<-c.profiling
		}
		cancel()
	}()
	path := filepath.Join(t.TempDir(), "a.tgz")
	code, _, errOut := bundleOf(ctx, t, c, "--output", path)
	if code != failure.ExitInterrupted || !strings.Contains(errOut, "interrupted: "+path+" has only what had arrived") {
		t.Errorf("it ends with %d: %s", code, errOut)
	}
	archive, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	if files := unpack(t, archive); files["manifest.json"] == "" || files["m1/member.error.txt"] == "" {
		t.Errorf("the files are %v", files)
	}
}

func TestBundleReplacesNothing(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	path := filepath.Join(t.TempDir(), "a.tar.gz")
	if err := os.WriteFile(path, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, _, errOut := bundleOf(t.Context(), t, c, "--output", path); code != failure.ExitUsage || !strings.Contains(errOut, "exists already") {
		t.Errorf("it ends with %d: %s", code, errOut)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != "mine" {
		t.Errorf("the file has %q, %v", text, err)
	}
	if code, _, errOut := bundleOf(t.Context(), t, c, "-o", "json"); code != failure.ExitUsage || !strings.Contains(errOut, "must be a folder") {
		t.Errorf("with -o json, it ends with %d: %s", code, errOut)
	}
}

func TestBundleToStandardOutput(t *testing.T) {
	c := startCluster(t, "leaderless")
	defer c.stop()
	code, out, errOut := bundleOf(t.Context(), t, c, "--output", "-")
	if code != 0 {
		t.Fatalf("it ends with %d: %s", code, errOut)
	}
	if nodes := unpack(t, strings.NewReader(out))["cluster/nodes.json"]; !strings.Contains(nodes, `"10.0.1.1:4001"`) {
		t.Errorf("without a metasrv leader, the nodes are %s", nodes)
	}
}
