package server

import (
	"testing"

	"google.golang.org/grpc/stats"
)

func TestWhichRequestsHaveSpans(t *testing.T) {
	for method, want := range map[string]bool{
		"/metasrv.v1.Store/Put":                 true,
		"/greptime.v1.meta.Store/Put":           true,
		"/metasrv.v1.Heartbeat/Heartbeat":       false,
		"/metasrv.v1.Heartbeat/AskLeader":       false,
		"/greptime.v1.meta.Heartbeat/Heartbeat": false,
		"/metasrv.v1.Store/Watch":               false,
		"/metasrv.v1.Lock/KeepHolder":           false,
		"/metasrv.v1.Store/Unknown":             false,
		"/grpc.health.v1.Health/Check":          false,
	} {
		if got := isTraced(&stats.RPCTagInfo{FullMethodName: method}); got != want {
			t.Errorf("%s has a span: %t, want %t", method, got, want)
		}
	}
}
