package monitor

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/internal/health"
)

func TestFaultsOfRealHandshakes(t *testing.T) {
	ca := certstest.New(t)
	good, expired, foreign := ca.Member("m1"), ca.Expired("m2", "admin"), certstest.New(t).Member("m3")
	foreign.TrustedCA = good.TrustedCA
	for name, c := range map[string]struct {
		client, server certs.Files
		want           health.TLSFault
	}{
		"expired client": {expired, good, health.TLSExpired},
		"expired server": {good, expired, health.TLSExpired},
		"foreign client": {foreign, good, health.TLSUnknownCA},
		"foreign server": {good, foreign, health.TLSUnknownCA},
		"refused name":   {good, good, health.TLSNotAllowed},
	} {
		if err := refusedHandshake(t, c.client, c.server); tlsFaultOf(err) != c.want {
			t.Errorf("%s: fault %d, want %d: %v", name, tlsFaultOf(err), c.want, err)
		}
	}
}

// refusedHandshake returns the error of a client whose server allows no name.
func refusedHandshake(t *testing.T, client, server certs.Files) error {
	t.Helper()
	config := certstest.Open(t, server).Server()
	config.VerifyConnection = func(tls.ConnectionState) error { return errors.New("unknown name") }
	listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = conn.Read(make([]byte, 1))
			<-t.Context().Done()
			_ = conn.Close()
		}
	}()
	dial := func(_ context.Context, addr string) (net.Conn, error) { return net.Dial("tcp", addr) }
	conn, err := certs.Dialer{Store: certstest.Open(t, client), Dial: dial}.DialContext(t.Context(), listener.Addr().String())
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
		_ = conn.Close()
	}
	return err
}
