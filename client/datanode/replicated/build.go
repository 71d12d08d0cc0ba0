package replicated

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// build is the program that this process runs.
type build struct {
	name string
	// id stands for name in log entries.
	id       uint32
	versions datanode.DataVersions
}

func buildOf(cfg Config) build {
	return build{name: cfg.Build, id: outcomes.BuildID(cfg.Build), versions: cfg.DataVersions}
}

// findBuild sets c.Build and c.Version, unless the program has.
func (c *Config) findBuild() {
	if c.Build == "" {
		c.Build = cmp.Or(c.Version, moduleVersion()) + "/" + executableChecksum()
	}
	c.Build = strings.ToValidUTF8(c.Build, "?")
	c.Version = cmp.Or(c.Version, c.Build)
}

// moduleVersion returns the version that the Go tool has given the program's main module.
func moduleVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasPrefix(info.Main.Version, "v") {
		return info.Main.Version
	}
	return "devel"
}

// executableChecksum tells builds apart that have the same version, such as those of a changed
// checkout. If the file can't be read, it covers what the Go tool has recorded about the build.
var executableChecksum = sync.OnceValue(func() string {
	sum := crc32.NewIEEE()
	path, _ := os.Executable()
	if copyFile(sum, "/proc/self/exe") != nil && copyFile(sum, path) != nil { // an upgrade may have replaced path
		info, _ := debug.ReadBuildInfo()
		fmt.Fprint(sum, info)
	}
	return fmt.Sprintf("%08x", sum.Sum32())
})

func copyFile(to io.Writer, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, file)
	return errors.Join(err, file.Close())
}

// agreesOn reports whether this build gives an entry the same outcome as the build that has logged
// it. If either declares versions, it has promised that.
func (b *build) agreesOn(e *datanodepb.Entry) bool {
	return e.GetBuild() == b.id || e.GetDataVersion() != 0 || b.versions.IsDeclared()
}

// isLoggedByAnother reports whether an entry names another build as the one that has logged it.
func (b *build) isLoggedByAnother(e *datanodepb.Entry) bool {
	return e.GetBuild() != 0 && e.GetBuild() != b.id
}

// agreesWith is agreesOn for all entries of a peer.
func (b *build) agreesWith(peer string, versions datanode.DataVersions) bool {
	return peer == b.name || versions.IsDeclared() || b.versions.IsDeclared()
}

func (b *build) lowestVersion() uint32 { return max(1, b.versions.Lowest) }

// versionToLog returns the data version of a region's next entry. cohort is the one that metasrv
// has named.
func (b *build) versionToLog(region, cohort uint32) uint32 {
	return max(1, region, min(cohort, b.versions.Highest))
}

// stamp says in an entry who has logged it, and under which data version.
func (b *build) stamp(e *datanodepb.Entry, version uint32) {
	e.Build = b.id
	if b.versions.IsDeclared() {
		e.DataVersion = version
	}
}

// checkVersion returns a blockage unless the build supports the data version of what.
func (b *build) checkVersion(version uint32, what string) error {
	if b.versions.Supports(version) {
		return nil
	}
	cause := fmt.Sprintf("%s has data version %d, but the program supports %s", what, version, b.versions)
	return &blockage{BlockedError: datanode.BlockedError{NeededDataVersion: version, Cause: cause}}
}
