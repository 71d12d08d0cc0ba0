package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// caller is somebody who calls everything that a member serves.
type caller struct {
	name string
	// files are empty for a caller without TLS.
	files certs.Files
	token string
	// role is 0 for a caller without rights.
	role metasrvpb.Role
	// lacks has parts of the refusals of a caller without rights. Each refusal has one of them.
	lacks []string
	// member is set if the files are those of a member.
	member bool
}

// A cluster with certificates and roles refuses every unauthorized caller. The test calls each RPC,
// each HTTP path and each port of three members, and compares the responses with the table in
// auth.AllowedRoles. Each refusal must say what the caller lacks.
func TestRights(t *testing.T) {
	ca := certstest.New(t)
	c, profilers := newSecuredCluster(t, ca)
	callers := c.callers(ca)
	rpcs := c.listRPCs()
	t.Run("callers", func(t *testing.T) { // waits for all
		for i, m := range c.members {
			for _, who := range callers {
				t.Run(m.ID+" "+who.name, func(t *testing.T) {
					t.Parallel()
					who.callRPCs(t, m.GRPC, rpcs)
					who.callPaths(t, m.HTTP, profilers[i])
					who.callRaft(t, m.Raft)
				})
			}
		}
	})
}

const bootstrapToken = "a-bootstrap-token-for-tests-only"

// newSecuredCluster starts three members that ask for certificates and roles. Its connections are
// those of an admin. It also returns the addresses of the profilers.
func newSecuredCluster(t *testing.T, ca *certstest.CA) (c *cluster, profilers []string) {
	t.Helper()
	c, profilers = prepareCluster(t, t.TempDir(), "--auth", "--bootstrap-token-file", writeBootstrap(t)), freeAddrs(t, 3)
	admin := rpc.Client(certstest.Open(t, ca.Client("admin", "admin")))
	for i, m := range c.members {
		files := ca.Member(m.ID)
		m.args = []string{
			"--cert-file", files.Cert, "--key-file", files.Key, "--trusted-ca-file", files.TrustedCA, "--client-cert-auth",
			"--peer-cert-file", files.Cert, "--peer-key-file", files.Key, "--peer-trusted-ca-file", files.TrustedCA, "--peer-client-cert-auth",
			"--pprof-addr", profilers[i],
		}
		c.connect(m, grpc.WithTransportCredentials(admin))
		c.start(m)
	}
	t.Cleanup(c.end)
	c.leader()
	return c, profilers
}

// callers returns callers without rights, and callers with each role.
func (c *cluster) callers(ca *certstest.CA) []caller {
	c.t.Helper()
	// If a caller has a token, the role in its certificate doesn't count.
	admin := ca.Client("ann", "admin")
	callers := []caller{
		// The client library adds to the first of these errors that the client may need TLS.
		{name: "plaintext", lacks: []string{"server preface", "an HTTPS server", "needs a token, or a client certificate"}},
		{name: "no certificate", files: certs.Files{TrustedCA: admin.TrustedCA}, lacks: []string{"certificate required", "a client certificate"}},
		{name: "expired certificate", files: ca.Expired("old", "admin"), lacks: []string{"expired certificate"}},
		{name: "foreign certificate", files: foreign(certstest.New(c.t).Client("eve", "admin"), admin), lacks: []string{"unknown certificate authority"}},
		{name: "no role", files: ca.Member("m4"), lacks: []string{"clients have the role admin or"}, member: true},
		{name: "unknown token", files: admin, token: "unknown", lacks: []string{"the token is unknown"}},
		{name: "revoked token", files: admin, token: "revoked", lacks: []string{"the token is unknown or was revoked"}},
		{name: "expired token", files: admin, token: "expired", lacks: []string{`the token "expired" has expired`}},
	}
	cl, err := client.New(client.Config{Endpoints: []string{c.members[0].GRPC}, CallTimeout: waitLimit, TLS: admin})
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	tokens := metasrvpb.NewAuthClient(cl)
	// The secret of each token is its name.
	create := func(name string, role metasrvpb.Role, ttlMs uint64) {
		c.t.Helper()
		if _, err := tokens.CreateToken(c.t.Context(), &metasrvpb.CreateTokenRequest{Hash: auth.Hash(name), Name: name, Role: role, TtlMs: ttlMs}); err != nil {
			c.t.Fatal(err)
		}
	}
	create("revoked", auth.Admin, 0)
	if _, err := tokens.RevokeToken(c.t.Context(), &metasrvpb.RevokeTokenRequest{Name: "revoked"}); err != nil {
		c.t.Fatal(err)
	}
	for role := auth.Admin; role <= auth.Reader; role++ {
		name := auth.NameOf(role)
		create(name, role, 0)
		callers = append(callers,
			caller{name: "token of " + name, files: admin, token: name, role: role},
			caller{name: "certificate of " + name, files: ca.Client(name, name), role: role})
	}
	create("expired", auth.Admin, 1) // the last one, because a new token removes expired ones
	return callers
}

// foreign returns files with the certificate of another CA. The caller trusts the members.
func foreign(own, trusted certs.Files) certs.Files {
	own.TrustedCA = trusted.TrustedCA
	return own
}

// with returns a context that sends the caller's token.
func (who caller) with(ctx context.Context) context.Context {
	if who.token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+who.token)
}

// checkResponse returns an error if the response to a method doesn't fit the rights of the caller.
// refused says that the caller was refused, and message why.
func (who caller) checkResponse(method string, refused bool, message string) error {
	says := func(part string) bool { return strings.Contains(message, part) }
	switch allowed := auth.AllowedRoles(method); {
	case auth.IsPublicMethod(method) && who.role == 0: // refused or not, by the certificate
	case auth.IsPublicMethod(method), allowed.Has(who.role):
		if refused {
			return fmt.Errorf("%s is refused: %s", method, message)
		}
	case !refused:
		return fmt.Errorf("%s is answered: %s", method, message)
	case who.role == 0 && !slices.ContainsFunc(who.lacks, says), who.role != 0 && !says("which needs the role "+allowed.String()):
		return fmt.Errorf("%s is refused, but the message doesn't say what the caller lacks: %s", method, message)
	}
	return nil
}
