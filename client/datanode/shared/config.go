package shared

import (
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
)

// Config configures a Node. It needs an id, Addr, Metasrv.Endpoints, and either Store or Service.
type Config struct {
	// Config has the settings of all datanodes. Dir, RequireLease and MaxPrepareTime are ignored.
	datanode.Config
	// Store has the data and the definitions of the tables. The Node retries its calls.
	Store Store
	// Service replaces Store for an engine that needs none. Nodes with the same name take over
	// each other's regions.
	Service string
	// Shards makes Run create a table with the name Service and this many regions, unless the table
	// exists. Run checks at its start, and after each restore or rebuild of metasrv. It returns
	// metasrv.ErrPermissionDenied if the table is missing and the node may not create it.
	// 0: the caller creates the tables. The engine must not be a Creator.
	Shards uint32
}

// RegisterFlags adds the flags -id, -addr and -metasrv.
func (c *Config) RegisterFlags(flags *flag.FlagSet) {
	var all flag.FlagSet
	c.Config.RegisterFlags(&all)
	all.Lookup("id").Usage = "`id` of the datanode, from 1, or auto for an id from metasrv"
	all.VisitAll(func(f *flag.Flag) {
		if f.Name != "dir" {
			flags.Var(f.Value, f.Name, f.Usage)
		}
	})
}

// Validate returns metasrv.ErrInvalidArgument with the name of the first invalid field.
func (c *Config) Validate() error {
	switch {
	case (c.Store == nil) == (c.Service == ""):
		return metasrv.InvalidArgument("Store", "or Service must be set, but not both")
	case c.Shards > 0 && c.Service == "":
		return metasrv.InvalidArgument("Shards", "needs Service, which names the table")
	case c.ID == 0 && !c.Startup.AutoID:
		return metasrv.InvalidArgument("id", "is missing, or 0: a datanode needs an id and an addr")
	}
	withDir := c.Config
	withDir.Dir = "unused"
	return withDir.Validate()
}

// storeLocation returns "" for a Store that is no Locator.
func (c *Config) storeLocation() string {
	if c.Store == nil {
		return "service " + c.Service
	}
	return strings.ToValidUTF8(locationOf(c.Store), "?")
}

// ServiceStoreID returns the store id of the nodes with the given Config.Service.
func ServiceStoreID(service string) uint64 {
	sum := sha256.Sum256([]byte(service))
	return max(1, binary.BigEndian.Uint64(sum[:]))
}
