package probe

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// overdueContext has passed its deadline, but is not done yet, as on a busy machine.
type overdueContext struct{ context.Context }

func (overdueContext) Deadline() (time.Time, bool) { return time.Unix(1, 0), true }

// If the time is up, DialAny must say so, and not that the endpoints are unreachable.
func TestTimeoutIsNotReportedAsRefusal(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ended, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if err := DialAny(ended, []string{l.Addr().String()}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without time: %v", err)
	}
	if err := DialAny(overdueContext{t.Context()}, []string{l.Addr().String()}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("before the timer of the context has fired: %v", err)
	}
	if err := DialAny(t.Context(), []string{"127.0.0.1:1", l.Addr().String()}); err != nil {
		t.Errorf("one of two listens: %v", err)
	}
}

// A member can have a certificate that lacks the address at which it is reached.
func TestCertificateForAnotherAddress(t *testing.T) {
	ip, name := &x509.Certificate{IPAddresses: []net.IP{{10, 0, 0, 1}}}, &x509.Certificate{DNSNames: []string{"m1"}}
	many := &x509.Certificate{DNSNames: slices.Repeat([]string{"m1"}, 100), IPAddresses: slices.Repeat([]net.IP{{10, 0, 0, 1}}, 100)}
	for _, host := range []string{"10.0.0.2", "m2"} {
		for _, cert := range []*x509.Certificate{ip, name, many, {Subject: pkix.Name{CommonName: "m2"}}} {
			wrong := cert.VerifyHostname(host)
			err := status.Errorf(codes.Unavailable, "tls: failed to verify certificate: %v", wrong)
			if says := ErrorReason(err); !strings.Contains(says, "for other addresses") || !strings.Contains(says, "--host") {
				t.Errorf("%v: says %q", wrong, says)
			}
		}
	}
}

// After 20 s, gRPC closes the connection to a process that hangs, and reports its own action.
func TestConnectionThatGRPCHasClosed(t *testing.T) {
	for text, want := range map[string]FailureKind{
		"read tcp 127.0.0.1:1->127.0.0.1:2: use of closed network connection": failureTimeout,
		"EOF": failureWrongProtocol,
	} {
		err := status.Error(codes.Unavailable, `connection error: desc = "error reading server preface: `+text+`"`)
		if got, says := classifyError(err); got != want {
			t.Errorf("%s: %d, %q", text, got, says)
		}
	}
}
