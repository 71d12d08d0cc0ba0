package peernet

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// All certificates are from one CA, and valid for the host of the members.
func TestWhichCertificatesAreMembers(t *testing.T) {
	const spiffe = "spiffe://example.org/ns/db/sa/metasrv"
	ca := certstest.NewExternalCA(t, "company")
	cert := func(name, role string) certs.Files {
		template := certstest.CertTemplate(name, role, time.Hour)
		if u, _ := url.Parse(name); u.Scheme != "" {
			template.Subject.CommonName, template.URIs = "", []*url.URL{u}
		}
		return ca.Sign(template)
	}
	network := func(files certs.Files) *TLS {
		return &TLS{Network: TCP{}, Certs: certstest.Open(t, files), Logger: slog.New(slog.DiscardHandler)}
	}
	withRole, without, m3 := cert("m1", "member"), cert("m1", ""), cert("m3", "")
	_, addrOfM3 := startMux(t, network(m3))
	names := CertAllowlist{CommonNames: []string{"m1", "m2"}, URIs: []string{spiffe}}
	for name, test := range map[string]struct {
		own, peer certs.Files
		allowed   CertAllowlist
		served    bool
	}{
		"role":                                   {withRole, cert("m2", "member"), CertAllowlist{}, true},
		"no role":                                {withRole, cert("grafana", ""), CertAllowlist{}, false},
		"no role, SPIFFE":                        {withRole, cert(spiffe, ""), CertAllowlist{}, false},
		"no role, but a member serves with it":   {withRole, m3, CertAllowlist{}, true},
		"no role, and only the name of a member": {withRole, cert("m3", ""), CertAllowlist{}, false},
		"neither roles nor names":                {without, cert("grafana", ""), CertAllowlist{}, true},
		"allowed name":                           {without, cert("m2", ""), names, true},
		"allowed name beside a role":             {withRole, cert("m2", ""), names, true},
		"allowed URI":                            {without, cert(spiffe, ""), names, true},
		"other URI":                              {without, cert(spiffe+"2", ""), names, false},
		"other name":                             {without, cert("m22", ""), names, false},
		"other name with the role":               {withRole, cert("m9", "member"), names, false},
		"allowed name of a datanode":             {without, cert("m2", "datanode"), names, false},
	} {
		t.Run(name, func(t *testing.T) {
			own := network(test.own)
			own.SetMemberAddrs(func(context.Context) []string { return []string{addrOfM3} })
			own.SetAllowlist(test.allowed)
			_, addr := startMux(t, own)
			from, _ := startMux(t, network(test.peer))
			peerErr, raftErr := talk(t, from, addr)
			if (peerErr == nil) != test.served || (raftErr == nil) != test.served || IsTLSError(peerErr) == test.served {
				t.Errorf("peer protocol: %v; raft: %v; want served %t", peerErr, raftErr, test.served)
			}
		})
	}
}

// A member that removes a CA neither responds to the owners of its certificates, nor sends to them.
func TestRemovedCAEndsConnectionsOfMembers(t *testing.T) {
	for i, side := range []string{"the dialling member", "the accepting member"} {
		t.Run(side, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ca, host := certstest.NewExternalCA(t, "old"), new(memnet.Net).Host("127.0.0.1")
				files := []certs.Files{ca.Sign(certstest.CertTemplate("m1", "member", time.Hour)), ca.Sign(certstest.CertTemplate("m2", "member", time.Hour))}
				_, addr := startMux(t, &TLS{Network: host, Certs: certstest.Open(t, files[1])})
				from := &TLS{Network: host, Certs: certstest.Open(t, files[0])}
				peers := NewClient(func(ctx context.Context, addr string) (net.Conn, error) { return DialPeer(ctx, from, addr) }, time.Minute)
				defer peers.Close()
				if _, err := peers.Call(t.Context(), addr, &peerpb.Request{}); err != nil {
					t.Fatal(err)
				}
				certstest.Write(t, files[i].TrustedCA, certstest.NewExternalCA(t, "new").PEM())
				time.Sleep(1100 * time.Millisecond)
				if _, err := peers.Call(t.Context(), addr, &peerpb.Request{}); !IsTLSError(err) || !errors.Is(peers.TLSError(addr), err) {
					t.Errorf("after the change: %v; remembered: %v", err, peers.TLSError(addr))
				}
			})
		})
	}
}

// A proxy whose member is down closes connections, as a member without TLS does.
func TestProbeTellsAProxyFromAPlaintextMember(t *testing.T) {
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	go func() {
		for conn, err := proxy.Accept(); err == nil; conn, err = proxy.Accept() {
			_ = conn.Close()
		}
	}()
	own := &TLS{Network: TCP{}, Certs: certstest.Open(t, certstest.New(t).Member("m1"))}
	if err := own.Probe(t.Context(), proxy.Addr().String()); err != nil {
		t.Errorf("the proxy: %v", err)
	}
	if _, plain := startMux(t, TCP{}); !errors.Is(own.Probe(t.Context(), plain), certs.ErrPlaintext) {
		t.Error("the member without TLS is not named")
	}
}
