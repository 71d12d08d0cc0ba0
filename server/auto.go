package server

import (
	"cmp"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/internal/memberid"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server/internal/hostport"
)

// SetAutoDefaults derives the settings that differ between members, if InitialClusterState is
// raftfsm.ClusterAuto. These are the name, and the advertised addresses of wildcard listeners.
func (c *Config) SetAutoDefaults() {
	hostname, _ := os.Hostname() // Validate reports the settings that stay empty
	c.setAutoDefaults(hostname)
}

func (c *Config) setAutoDefaults(hostname string) {
	if c.InitialClusterState != raftfsm.ClusterAuto {
		return
	}
	c.NodeID = cmp.Or(c.NodeID, firstLabel(hostname)) // ids have no dots
	isOwnEntry := func(s raftfsm.Server) bool { return firstLabel(s.ID) == c.NodeID }
	if port, wildcard := wildcardPort(c.RaftAddr); wildcard && c.AdvertiseRaftAddr == "" {
		c.AdvertiseRaftAddr = net.JoinHostPort(hostname, port)
		if i := slices.IndexFunc(c.InitialCluster, isOwnEntry); i >= 0 {
			c.AdvertiseRaftAddr = c.InitialCluster[i].RaftAddr
		}
	}
	if port, wildcard := wildcardPort(c.GRPCAddr); wildcard && c.AdvertiseGRPCAddr == "" {
		host, _ := hostport.Host(c.advertisedRaftAddr()) // Validate reports the error
		c.AdvertiseGRPCAddr = net.JoinHostPort(host, port)
	}
}

func firstLabel(hostname string) string {
	label, _, _ := strings.Cut(hostname, ".")
	return label
}

// wildcardPort returns the port of addr, and whether addr is a fixed port on all interfaces.
func wildcardPort(addr string) (port string, wildcard bool) {
	host, port, err := net.SplitHostPort(addr)
	return port, err == nil && hostport.IsUnspecified(host) && port != "0"
}

// MemberID returns the id of the member on DataDir. That is NodeID, unless InitialClusterState is
// raftfsm.ClusterAuto. Then a folder keeps its id, and each call draws a new id for an empty one.
func (c *Config) MemberID() string {
	switch {
	case c.InitialClusterState != raftfsm.ClusterAuto:
		return c.NodeID
	case !raftfsm.HasMember(c.DataDir):
		return raftfsm.NewMemberID(c.NodeID)
	}
	lock, _ := os.ReadFile(filepath.Join(c.DataDir, lockFileName)) // openDataDir reports the error
	return cmp.Or(raftfsm.StoredMemberID(c.DataDir), parseLockFile(string(lock)).owner, c.NodeID)
}

// validateAuto checks the settings that belong to raftfsm.ClusterAuto.
func (c *Config) validateAuto() error {
	errs := []error{validateLongestLease(c.LongestLease), c.validateAutopilot()}
	needsAuto := func(flag string, isSet bool) {
		if isSet && c.InitialClusterState != raftfsm.ClusterAuto {
			errs = append(errs, flagError(flag, "needs --initial-cluster-state auto"))
		}
	}
	needsAuto("peers", len(c.Peers) > 0)
	needsAuto("replace-lost-member", c.ReplaceLostMember)
	needsAuto("restore-from", c.RestoreFrom != "")
	if len(c.Peers) > 0 && len(c.InitialCluster) == 0 {
		errs = append(errs, flagError("peers", "needs --initial-cluster, or each member would bootstrap a cluster of its own"))
	}
	for _, addr := range c.Peers {
		if host, err := hostport.Host(addr); err != nil || hostport.IsUnspecified(host) {
			errs = append(errs, flagError("peers", "%q can't be dialled; write host:port", addr))
		}
	}
	switch c.RestoreFrom {
	case "":
	case restoreFromDatanodes:
		if c.ExpectedClusterID == 0 {
			errs = append(errs, flagError("restore-from", "datanodes needs --expect-cluster-id; datanodes log that id when they register"))
		} else if c.Backups.To == "" && !c.runsInChart() {
			errs = append(errs, flagError("restore-from", "datanodes needs --backup-to, where a marker prevents a second rebuild. %s",
				manualRebuildAdvice(c.ExpectedClusterID)))
		}
	default:
		if _, err := backup.Open(c.RestoreFrom, backup.Options{}); err != nil {
			errs = append(errs, flagError("restore-from", "%v", err))
		}
	}
	return errors.Join(errs...)
}

// autoConfig returns the settings of the raft node for raftfsm.ClusterAuto.
func (c *Config) autoConfig(auditor raftfsm.JoinAuditor) raftfsm.AutoConfig {
	auto := raftfsm.AutoConfig{Peers: c.Peers, LookupHost: c.LookupHost, ReplaceLostMember: c.ReplaceLostMember, Auditor: auditor}
	if c.runsInChart() {
		auto.LostClusterAdvice = "Check the volumes of the members. If all are lost, " +
			"set the Helm value restore.from to the location of the backups, or to datanodes. If it is set already, change restore.id. " +
			"See docs/kubernetes.md"
	}
	if c.RestoreFrom != "" {
		auto.Restore = c.restoreAtStart
	}
	return auto
}

// runsInChart reports whether the member is set up like a pod of the Helm chart.
func (c *Config) runsInChart() bool {
	return c.InitialClusterState == raftfsm.ClusterAuto && memberid.IsChartAddr(c.advertisedRaftAddr())
}
