package cli

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestUnknownVariables(t *testing.T) {
	known := []string{"TOOL_GRPC_ADDR", "TOOL_HTTP_ADDR", "TOOL_DATA_DIR", "TOOL_LOG_FORMAT", "TOOL_ENDPOINTS"}
	for _, test := range []struct {
		name     string
		variable string
		want     []string
	}{
		{"known", "TOOL_GRPC_ADDR=127.0.0.1:1", nil},
		{"of another program", "TOOLS_GRPC_ADR=1", nil},
		{"empty", "TOOL_GRPC_ADR=", nil},
		{"a letter is missing", "TOOL_GRPC_ADR=1", []string{"TOOL_GRPC_ADR has no effect; did you mean TOOL_GRPC_ADDR?"}},
		{"the whole word", "TOOL_HTTP_ADDRESS=1", []string{"TOOL_HTTP_ADDRESS has no effect; did you mean TOOL_HTTP_ADDR?"}},
		{"without an underscore", "TOOL_DATADIR=/d", []string{"TOOL_DATADIR has no effect; did you mean TOOL_DATA_DIR?"}},
		{"lower case", "tool_data_dir=/d", []string{"tool_data_dir has no effect; did you mean TOOL_DATA_DIR?"}},
		{"like none", "TOOL_COLOUR=red", []string{"TOOL_COLOUR has no effect"}},
		{"a port that a person chose", "TOOL_PORT=3002", []string{"TOOL_PORT has no effect"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			var got []string
			for _, v := range UnknownEnvVars([]string{"HOME=/root", test.variable}, "TOOL_", known) {
				got = append(got, v.String())
			}
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// Kubernetes sets these variables in every container for Services called tool, tool-grpc and
// tool-0.
func TestVariablesOfKubernetesAreNobodysMistake(t *testing.T) {
	var environ []string
	for _, service := range []string{"TOOL", "TOOL_GRPC", "TOOL_0"} {
		environ = append(environ,
			service+"_SERVICE_HOST=10.0.0.1", service+"_SERVICE_PORT=3002", service+"_SERVICE_PORT_GRPC=3002",
			service+"_PORT=tcp://10.0.0.1:3002", service+"_PORT_3002_TCP=tcp://10.0.0.1:3002", service+"_PORT_3002_TCP_PROTO=tcp",
			service+"_PORT_3002_TCP_PORT=3002", service+"_PORT_3002_TCP_ADDR=10.0.0.1")
	}
	if got := UnknownEnvVars(environ, "TOOL_", []string{"TOOL_PORTS", "TOOL_GRPC_ADDR"}); len(got) > 0 {
		t.Errorf("warns of %q", got)
	}
}
