package local

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"

	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

// Platform describes the autoscaler process, which starts and stops datanodes as metasrv advises.
// Those datanodes are not in Cluster.Datanodes.
type Platform struct {
	// Bin is the path of the program.
	Bin string
	// Speed is the fraction of a CPU core that each datanode may use. 0 means no limit.
	Speed float64
	// Process is the running process, or nil.
	Process *proc.Process

	addr, secretFile string
}

// UsePlatform configures the members to send their scaling advice to p. Call it before starting
// them.
func (c *Cluster) UsePlatform(p *Platform) error {
	addrs, err := ports.ReserveAddrs(1)
	if err != nil {
		return err
	}
	p.addr, p.secretFile = addrs[0], filepath.Join(c.Dir, "platform-secret")
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	c.Platform = p
	return os.WriteFile(p.secretFile, []byte("whsec_"+base64.StdEncoding.EncodeToString(secret)), 0o600)
}

// memberFlags returns the metasrv flags that direct scaling advice to p, or nil if p is nil.
func (p *Platform) memberFlags() []string {
	if p == nil {
		return nil
	}
	return []string{"--platform-url", "http://" + p.addr + "/advice", "--platform-secret-file", p.secretFile}
}

// StartPlatform starts the platform process with the given initial number of datanodes.
func (c *Cluster) StartPlatform(datanodes int) (err error) {
	p := c.Platform
	args := []string{
		"-listen", p.addr, "-secret-file", p.secretFile, "-metasrv", c.joinedEndpoints(), "-tsdb", c.Bin.TSDB,
		"-dir", c.Dir, "-datanodes", fmt.Sprint(datanodes), "-speed", fmt.Sprint(p.Speed),
	}
	if own, nodes := c.tlsFilesFor(platformCert), c.tlsFilesFor(datanodesCert); !own.IsZero() {
		args = append(args, "-cacert", own.TrustedCA, "-cert", own.Cert, "-key", own.Key, "-datanode-cert", nodes.Cert, "-datanode-key", nodes.Key)
	}
	if p.Process, err = Start(c.Dir, "platform", p.Bin, nil, args...); err != nil {
		return err
	}
	p.Process.StopTimeout *= 3 // allow time to stop its datanodes
	return nil
}
