package regionsim

import (
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// pki has the certificates of a secured cluster, by role.
type pki struct {
	t     *testing.T
	ca    *certstest.ExternalCA
	files map[string]certs.Files
	// replacing keeps a process from starting with a certificate and a key that don't match.
	replacing sync.Mutex
}

func newPKI(t *testing.T) *pki {
	p := &pki{t: t, ca: certstest.NewExternalCA(t, "ca"), files: map[string]certs.Files{}}
	for _, role := range []string{certs.RoleMember, "admin", "datanode"} {
		p.files[role] = p.issue(role)
	}
	return p
}

func (p *pki) issue(role string) certs.Files {
	template := certstest.CertTemplate(role, role, certstest.Year)
	template.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 1), net.IPv4(10, 0, 0, 2)}
	return p.ca.Sign(template)
}

// credentials returns the credentials of a client with a role. A nil pki means plaintext.
func (p *pki) credentials(role string) credentials.TransportCredentials {
	if p == nil {
		return insecure.NewCredentials()
	}
	p.replacing.Lock()
	defer p.replacing.Unlock()
	return rpc.Client(certstest.Open(p.t, p.files[role]))
}

// changeCAs repeats the three steps of a change of the CA until the cluster ends.
func (c *cluster) changeCAs() {
	p := c.pki
	for {
		old := p.ca
		p.ca = certstest.NewExternalCA(p.t, "ca")
		for _, step := range []func(role string){
			func(role string) { certstest.Write(p.t, p.files[role].TrustedCA, append(old.PEM(), p.ca.PEM()...)) },
			func(role string) { certstest.ReplaceKeyPair(p.t, p.files[role], p.issue(role)) },
			func(role string) { certstest.Write(p.t, p.files[role].TrustedCA, p.ca.PEM()) },
		} {
			if !c.pause(20 * time.Second) {
				return
			}
			p.replacing.Lock()
			for role := range p.files {
				step(role)
			}
			p.replacing.Unlock()
		}
		c.mu.Lock()
		c.event("the CA has changed")
		for _, n := range c.nodes {
			n.reported = time.Time{} // metasrv drops the reports about a node that connects again
		}
		c.mu.Unlock()
	}
}

// A CA rotation causes no failover, and neither does a leader that lacks --auth. The required
// authentication outlives a restore.
func TestSecurityCostsNoFailover(t *testing.T) {
	s := &schedule{latency: time.Millisecond, timeouts: noRepairs, secured: true, lacksAuth: "m2"}
	for _, problem := range problemsOf(t, s, 3, func(t *testing.T, c *scenario) {
		c.table("t", 1, 3)
		epoch := func() uint64 {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.regions[0].record().LeaderEpoch
		}
		before := epoch()
		status := func() string {
			return fmt.Sprint(metasrvpb.NewClusterClient(c.conns[endpoints[0]]).Status(c.ctx, &metasrvpb.StatusRequest{}))
		}
		c.eventually("the difference is a notice", func() bool { return contains(status(), "--auth is off at m2 but on at m1") })
		must(metasrvpb.NewAuthClient(c.operator).RequireAuth(c.ctx, &metasrvpb.RequireAuthRequest{Required: new(true)}))(c)
		began := time.Now()
		time.Sleep(time.Millisecond) // so that the next terms begin later
		c.quorum.transfers <- c.members[0]
		c.within(lease, "m2 hands the leadership back", func() bool { return c.members[0].leads() && c.quorum.heardFrom().After(began) })
		if time.Sleep(150 * time.Second); epoch() != before {
			t.Fatalf("the leader epoch of the region was %d, and is %d", before, epoch())
		}
		c.restore(c.backUp(), time.Second)
		c.eventually("m2 still serves nobody", func() bool { return contains(status(), health.KindAuthMissing) })
	}) {
		t.Error(problem)
	}
}
