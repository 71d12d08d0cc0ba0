package certcmd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
)

// crlFileName is the name of the certificate revocation list.
const crlFileName = "revoked.crl"

func revokeCertCommand(env *ctl.Env) *cobra.Command {
	c := &certFlags{out: env.Out}
	cmd := &cobra.Command{
		Use: "revoke [NAME]", Args: usage.Args(cobra.MaximumNArgs(1), "at most the name of a client"),
		Short: "Refuse the certificate of a client: add NAME.crt to " + crlFileName,
		Long: `Adds the certificate NAME.crt to the certificate revocation list ` + crlFileName + `. Members that have this file as --client-crl-file
refuse the certificate. They notice a changed file without a restart. Without a name, the command creates an empty list.
An existing file may come from openssl. Its entries and its lists of other CAs are kept.

Revoke a certificate before you replace it with --renew. Afterwards, NAME.crt is the new one.

CAs and members can't be revoked. If somebody else has the key of one, change the CA. No process needs a restart:

  1. Create a new CA: metactl cert create-ca --dir new
     Replace ca.crt on all machines by a file with the old and the new ca.crt.
  2. Create all other certificates again with --dir new, and replace the old ones.
  3. Replace ca.crt on all machines by new/ca.crt.`,
		Example: "  metactl cert revoke alice",
		RunE: func(_ *cobra.Command, args []string) error {
			var name string
			if len(args) > 0 {
				name = args[0]
			}
			return c.revoke(name)
		},
	}
	c.addDirFlag(cmd)
	return cmd
}

// revoke adds the named certificate to the revocation list. If name is empty, it writes the list
// without a new entry.
func (c *certFlags) revoke(name string) error {
	ca, err := c.loadCA()
	if err != nil {
		return err
	}
	var cert []byte
	path, _ := c.paths(name)
	if name != "" {
		if cert, err = os.ReadFile(path); err != nil {
			return err
		}
	}
	to := filepath.Join(c.dir, crlFileName)
	earlier, err := os.ReadFile(to)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	list, err := ca.Revoke(earlier, cert)
	if err != nil {
		return usage.Errorf("%s was not written: %v", to, err)
	}
	if err := replaceFile(to, list, 0o644); err != nil {
		return err
	}
	if name == "" {
		c.out.Printf("wrote %s; members read it with --client-crl-file\n", to)
		return nil
	}
	c.out.Printf("%s is revoked in %s; copy that file to all members, which read it with --client-crl-file\n", path, to)
	return nil
}
