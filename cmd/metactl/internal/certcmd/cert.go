// Package certcmd implements "metactl cert", which creates, renews and revokes certificates in
// local files.
package certcmd

import (
	"cmp"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/issue"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
)

const (
	day = 24 * time.Hour
	// defaultCAValidityDays and defaultCertValidityDays are the default lifetimes of a CA and of
	// other certificates.
	defaultCAValidityDays, defaultCertValidityDays = 3650, 365
)

// loopbackHosts lists the hosts that are added to every server certificate.
var loopbackHosts = []string{"localhost", "127.0.0.1", "::1"}

// certFlags holds the flags of the "metactl cert" commands.
type certFlags struct {
	out   *output.Printer
	dir   string
	days  int
	renew bool
	// oldCert is the old certificate that --renew replaces. oldCertOwner sets it.
	oldCert *x509.Certificate
}

// New returns the command "metactl cert".
func New(env *ctl.Env) *cobra.Command {
	cmd := usage.Group("cert", "Create certificates for encrypted connections", createCACommand(env), createMemberCertCommand(env),
		createClientCertCommand(env), revokeCertCommand(env))
	cmd.Long = `Creates the files for encrypted connections. These commands need no cluster.

The CA signs all other certificates. Keep ca.key in a safe place, away from the machines of the cluster: whoever has it can
act as any member or client. Each machine needs ca.crt, and the certificate and the key of its own process.

To use an existing CA, save it as ca.crt and ca.key in the PEM format. The key must not be encrypted. For an intermediate CA,
add its issuers to ca.crt. No certificate is valid for longer than this chain.`
	cmd.Example = `  metactl cert create-ca
  metactl cert create-member m1 --host 10.0.0.1
  metactl cert create-member m2 --host 10.0.0.2
  metactl cert create-member m3 --host 10.0.0.3
  metactl cert create-client alice --role admin
  metactl cert create-client dn7 --role datanode --node 7 --host 10.0.0.7`
	return cmd
}

func (c *certFlags) addDirFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.dir, "dir", ".", "`FOLDER` folder of the files")
}

// change.AddCommonFlags adds the flags of all commands that create certificates.
func (c *certFlags) addCommonFlags(cmd *cobra.Command, days int) {
	c.addDirFlag(cmd)
	cmd.Flags().IntVar(&c.days, "days", days, "`N` days until the certificate expires")
}

func createCACommand(env *ctl.Env) *cobra.Command {
	c := &certFlags{out: env.Out}
	cmd := &cobra.Command{
		Use: "create-ca", Args: usage.NoArgs(), Short: "Create the CA of a cluster: ca.crt and ca.key",
		Example: "  metactl cert create-ca",
		RunE: func(*cobra.Command, []string) error {
			valid, err := c.validity()
			if err != nil {
				return err
			}
			ca, err := issue.NewCA("metasrv CA", valid)
			if err != nil {
				return err
			}
			if err := os.MkdirAll(c.dir, 0o700); err != nil {
				return err
			}
			return c.writeKeyPair("ca", ca.Pair)
		},
	}
	c.addCommonFlags(cmd, defaultCAValidityDays)
	return cmd
}

func createMemberCertCommand(env *ctl.Env) *cobra.Command {
	c := &certFlags{out: env.Out}
	var hosts []string
	cmd := &cobra.Command{
		Use: "create-member ID", Args: usage.Args(cobra.ExactArgs(1), "the id of a member"),
		Short: "Create the certificate of a member: ID.crt and ID.key",
		Long: `Creates the certificate of a member, for clients and for other members. --host names every address at which they reach the
member, which are the hosts of --advertise-grpc-addr and --advertise-raft-addr. Loopback is always included.

Clients get the IP address of the member if --grpc-addr has a name, so name both.`,
		Example: "  metactl cert create-member m1 --host 10.0.0.1",
		RunE: func(_ *cobra.Command, args []string) error {
			earlier, err := c.oldCertOwner(args[0])
			if err != nil {
				return err
			}
			if earlier.role != "" {
				return c.kindMismatchError(args[0], "client", "create-client")
			}
			if len(hosts) == 0 {
				hosts = earlier.hosts
			}
			if len(hosts) == 0 {
				return usage.Errorf("--host is needed: name the addresses at which others reach member %s", args[0])
			}
			return c.issueCert(args[0], func(ca *issue.CA, valid time.Duration) (issue.Pair, error) {
				return ca.Member(args[0], withLoopback(hosts), valid)
			})
		},
	}
	cmd.Flags().StringSliceVar(&hosts, "host", nil,
		"`HOST,…` names and IP addresses of the member (required, unless --renew finds them in the earlier certificate)")
	c.addCommonFlags(cmd, defaultCertValidityDays)
	c.addRenewFlag(cmd)
	return cmd
}

func createClientCertCommand(env *ctl.Env) *cobra.Command {
	c := &certFlags{out: env.Out}
	var role string
	var node uint64
	var hosts []string
	cmd := &cobra.Command{
		Use: "create-client NAME", Args: usage.Args(cobra.ExactArgs(1), "the name of a client"),
		Short: "Create the certificate of a client: NAME.crt and NAME.key",
		Long: `Creates the certificate of a person or a process that uses the cluster. The certificate names the client, its role and,
for a datanode, its node id.

Datanodes and frontends also serve others. With --host, they use the same certificate for that. Name the addresses at which
others reach them. Loopback is always included.`,
		Example: "  metactl cert create-client alice --role admin",
		RunE: func(_ *cobra.Command, args []string) error {
			earlier, err := c.oldCertOwner(args[0])
			if err != nil {
				return err
			}
			if earlier.isMember {
				return c.kindMismatchError(args[0], "member", "create-member")
			}
			role = cmp.Or(role, earlier.role)
			if role == earlier.role {
				node = cmp.Or(node, earlier.node)
				if len(hosts) == 0 {
					hosts = earlier.hosts
				}
			}
			if role == "" {
				return usage.Errorf("--role is needed; it can be %s", strings.Join(issue.Roles(), ", "))
			}
			if len(hosts) > 0 {
				hosts = withLoopback(hosts)
			}
			return c.issueCert(args[0], func(ca *issue.CA, valid time.Duration) (issue.Pair, error) {
				return ca.IssueServerCert(args[0], role, node, hosts, valid)
			})
		},
	}
	cmd.Flags().StringVar(&role, "role", "",
		"`ROLE` role of the client: "+strings.Join(issue.Roles(), ", ")+" (required, unless --renew finds it in the earlier certificate)")
	cmd.Flags().Uint64Var(&node, "node", 0, "`ID` the only datanode that may use the certificate (default any)")
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "`HOST,…` names and IP addresses of a datanode or a frontend, which then also serves with the certificate")
	c.addCommonFlags(cmd, defaultCertValidityDays)
	c.addRenewFlag(cmd)
	return cmd
}

func (c *certFlags) addRenewFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&c.renew, "renew", false,
		"replace an earlier certificate, and keep its names; also its hosts and its role unless others are named; running processes notice the change")
}

func (c *certFlags) validity() (time.Duration, error) {
	if c.days < 1 || c.days > 36500 {
		return 0, usage.Errorf("--days is %d; it can be 1 to 36500", c.days)
	}
	return time.Duration(c.days) * day, nil
}

// issueCert loads the CA from c.dir, calls create to issue a certificate, and writes NAME.crt and
// NAME.key.
func (c *certFlags) issueCert(name string, create func(ca *issue.CA, valid time.Duration) (issue.Pair, error)) error {
	if err := metasrv.ValidateName("name", name); err != nil || name == "ca" || name != filepath.Base(name) {
		return usage.Errorf("%q can't be the name of a certificate: use letters, digits and '-', for example m1", name)
	}
	valid, err := c.validity()
	if err != nil {
		return err
	}
	ca, err := c.loadCA()
	if err != nil {
		return err
	}
	pair, err := create(ca.ForRenewalOf(c.oldCert), valid)
	if err != nil {
		return usage.Errorf("%v", err)
	}
	return c.writeKeyPair(name, pair)
}

// loadCA loads the CA from ca.crt and ca.key in c.dir.
func (c *certFlags) loadCA() (*issue.CA, error) {
	var pair issue.Pair
	var err error
	cert, key := c.paths("ca")
	if pair.Cert, err = os.ReadFile(cert); err == nil {
		pair.Key, err = os.ReadFile(key)
	}
	if errors.Is(err, fs.ErrNotExist) && c.renew {
		return nil, usage.Errorf("%v. Name the folder with ca.crt and ca.key in --dir, or have the CA that has issued the certificate renew it", err)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, usage.Errorf("%v. Create the CA first: metactl cert create-ca --dir %s", err, shell.Quote(c.dir))
	}
	if err != nil {
		return nil, err
	}
	ca, err := issue.ParseCA(pair)
	if err != nil {
		return nil, usage.Errorf("%s and %s: %v", cert, key, err)
	}
	return ca, nil
}

func (c *certFlags) paths(name string) (cert, key string) {
	return filepath.Join(c.dir, name+".crt"), filepath.Join(c.dir, name+".key")
}

// writeKeyPair writes a certificate and its key. It replaces existing files only with --renew.
func (c *certFlags) writeKeyPair(name string, pair issue.Pair) error {
	cert, key := c.paths(name)
	for _, path := range []string{cert, key} {
		if _, err := os.Lstat(path); err == nil && !c.renew {
			return usage.Errorf("%s exists; nothing was changed", path)
		}
	}
	chain, err := certs.ParseCertificates(pair.Cert)
	if err != nil {
		return err
	}
	if err := errors.Join(replaceFile(key, pair.Key, 0o600), replaceFile(cert, pair.Cert, 0o644)); err != nil {
		return err
	}
	c.out.Printf("wrote %s and %s, valid for %s\n", cert, key, certValidity(chain[0], c.days, time.Now()))
	return nil
}

// certValidity describes how long cert is valid. The period is shorter than the wanted number of
// days if the CA expires earlier.
func certValidity(cert *x509.Certificate, wanted int, now time.Time) string {
	// Add a minute, so that the time elapsed since signing doesn't round the result down by a day.
	daysFrom := func(t time.Time) int { return int((cert.NotAfter.Sub(t) + time.Minute) / day) }
	text := "less than a day"
	if days := min(daysFrom(now), daysFrom(cert.NotBefore)); days > 0 {
		text = plural.Count(days, "day")
	}
	if cert.NotBefore.After(now) {
		text += " from " + output.Date(cert.NotBefore.UnixMilli())
	}
	if daysFrom(now) < wanted {
		text += ", until its CA expires at " + output.Date(cert.NotAfter.UnixMilli())
	}
	return text
}

// replaceFile replaces a file atomically.
func replaceFile(path string, content []byte, mode fs.FileMode) error {
	next := path + ".part"
	if err := os.WriteFile(next, content, mode); err != nil {
		return errors.Join(err, os.Remove(next))
	}
	return os.Rename(next, path)
}
