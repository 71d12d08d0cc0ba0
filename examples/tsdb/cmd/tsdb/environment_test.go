package main

import (
	"bytes"
	"io"
	"testing"
)

// TestMisspeltVariables checks that the warning for a misspelt variable suggests the right name.
// There must be no warning for variables that Kubernetes sets for a Service called tsdb.
func TestMisspeltVariables(t *testing.T) {
	for name, value := range map[string]string{
		"TSDB_DATADIR": "x", "TSDB_METASRV": "127.0.0.1:1", "TSDB_MYSQL_LISTEN": "127.0.0.1:0", "TSDB_VERSION": "1.2", "TSDB_EMPTY": "",
		"TSDB_SERVICE_HOST": "10.0.0.1", "TSDB_SERVICE_PORT": "4001", "TSDB_SERVICE_PORT_GRPC": "4001", "TSDB_PORT": "tcp://10.0.0.1:4001",
		"TSDB_PORT_4001_TCP": "tcp://10.0.0.1:4001", "TSDB_PORT_4001_TCP_ADDR": "10.0.0.1", "TSDB_PORT_4001_TCP_PORT": "4001",
	} {
		t.Setenv(name, value)
	}
	var stderr bytes.Buffer
	code := run(t.Context(), []string{"datanode"}, io.Discard, &stderr)
	want := "tsdb: warning: TSDB_DATADIR has no effect; did you mean TSDB_DATA_DIR?\n" +
		"tsdb: --node-id is required: a number of its own for each datanode, for example 1, or auto\n"
	if code != 2 || stderr.String() != want {
		t.Errorf("exit code %d, %q; want 2, %q", code, stderr.String(), want)
	}
}
