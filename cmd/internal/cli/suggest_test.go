package cli

import "testing"

func TestNearest(t *testing.T) {
	names := []string{"http-addr", "grpc-addr", "log-store", "log-entries", "wait"}
	for name, want := range map[string]string{
		"grpc-adr": "grpc-addr", "grpc_addr": "grpc-addr", "GRPC-ADDR": "grpc-addr", "grpc-address": "grpc-addr", "raft-addr": "", "grpc": "grpc-addr",
		"wiat": "wait", "log-stores": "log-store", "zebra": "", "": "",
	} {
		if got := ClosestMatch(name, names); got != want {
			t.Errorf("nearest to %q is %q, want %q", name, got, want)
		}
	}
}
