package cluster

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Errors of connections have only the reason.
func TestPlainConnectionErrors(t *testing.T) {
	for text, want := range map[string]string{
		`connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`:                      "connection refused",
		`connection error: desc = "transport: Error while dialing: no encrypted connection to h:1: the certificate of \"f\" names no role"`: `no encrypted connection to h:1: the certificate of "f" names no role`,
		`connection error: desc = "error reading server preface: EOF"; if that datanode uses TLS, this process needs --cacert`:              "error reading server preface: EOF; if that datanode uses TLS, this process needs --cacert",
		`connection error: desc = "error reading server preface: read tcp 127.0.0.1:1->127.0.0.1:2: use of closed network connection"`:      "no response in time",
		"region 1024/0: no lease": "region 1024/0: no lease",
	} {
		if got := toReadableError(status.Error(codes.Unavailable, text)).Error(); got != want {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}
