package peernet

import (
	"log/slog"
	"testing"

	"github.com/metasrv/metasrv/certs/certstest"
)

// A dial to one IP address of a name verifies that name.
func TestResolvedNameIsVerified(t *testing.T) {
	network := &TLS{Network: TCP{}, Certs: certstest.Open(t, certstest.New(t).Member("m1")), Logger: slog.New(slog.DiscardHandler)}
	_, addr := startMux(t, network)
	if err := probe(WithResolvedFrom(t.Context(), "localhost:1"), network, addr); err != nil {
		t.Errorf("a name of the certificate: %v", err)
	}
	if err := probe(WithResolvedFrom(t.Context(), "other.invalid:1"), network, addr); !IsTLSError(err) {
		t.Errorf("another name: %v", err)
	}
}
