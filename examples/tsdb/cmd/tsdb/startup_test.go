package main

import (
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func awaitProbe(t *testing.T, addr string, code int, reason string) {
	t.Helper()
	eventually(t, "/readyz says "+reason, func() bool {
		response, err := http.Get("http://" + addr + "/readyz")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return response.StatusCode == code && strings.Contains(string(body), reason)
	})
}

func TestNodesWithAutomaticIDsStartBeforeMetasrv(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	member, probes := memberConfig(t, "m1"), freeAddrs(t, 2)
	shared := []string{"--node-id", "auto", "--metasrv", member.GRPCAddr, "--name", "pod", "--labels", "ordinal=0,zone="}
	startTSDB(t, "datanode", append([]string{"datanode", "--probe-addr", probes[0], "--listen", "127.0.0.1:0", "--data-dir", t.TempDir()}, shared...)...)
	startTSDB(t, "frontend",
		append([]string{"frontend", "--probe-addr", probes[1], "--mysql-listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0"}, shared...)...)
	for _, addr := range probes {
		awaitProbe(t, addr, http.StatusServiceUnavailable, "waits for an id")
	}
	cl := connect(t, membertest.Open(t, member).GRPCAddr())
	for _, addr := range probes {
		awaitProbe(t, addr, http.StatusOK, "caught up")
	}
	for _, id := range []uint64{10_001, 10_002} {
		resp, err := cl.Cluster().GetNode(t.Context(), &metasrvpb.GetNodeRequest{NodeId: id})
		info := resp.GetNode().GetInfo()
		isFrontend := info.GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND
		want := map[string]string{"name": "pod", "ordinal": "0"}
		if !isFrontend {
			want["auto-id"] = "true"
		}
		if !maps.Equal(info.GetLabels(), want) || info.GetEphemeral() != isFrontend {
			t.Errorf("node %d: %v, %v", id, info, err)
		}
	}
}
