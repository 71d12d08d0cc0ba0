package server

import (
	"errors"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/scheduler/capacity"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/server/internal/hostport"
	"github.com/metasrv/metasrv/server/internal/member"
)

// Validate returns a ConfigError for each wrong option, joined into one error.
func (c *Config) Validate() error {
	errs := []error{c.ValidateSettings(), c.validateDataDir()}
	if !raftfsm.HasMember(c.DataDir) {
		errs = append(errs, c.ValidateBootstrap())
	}
	return errors.Join(errs...)
}

// ValidateSettings is like Validate, but skips the checks that need the data directory.
func (c *Config) ValidateSettings() error {
	return errors.Join(c.validateIdentity(), c.validateAddresses(), c.validateDurations(), c.validatePlatform(), c.validateBackups(),
		c.validateTLS(), c.validateAudit(), c.validateAuto(), c.Limits.validate())
}

func (c *Config) validateIdentity() error {
	var errs []error
	if c.NodeID == "" {
		errs = append(errs, flagError("member-id", "is required; give each member a name of its own, for example m1"))
	} else if err := member.ValidateID(c.NodeID); err != nil {
		errs = append(errs, flagError("member-id", "%v", err))
	}
	errs = append(errs, validateZone(c.Zone))
	if c.DataDir == "" {
		errs = append(errs, flagError("data-dir", "is required; name a folder on a local disk that only this member uses"))
	}
	if s := c.LogStore; s != "" && s != logstore.Bolt && s != logstore.WAL {
		errs = append(errs, flagError("log-store", "%q is neither %s nor %s", s, logstore.Bolt, logstore.WAL))
	}
	if s := c.InitialClusterState; s != "" && s != raftfsm.ClusterNew && s != raftfsm.ClusterExisting && s != raftfsm.ClusterAuto {
		errs = append(errs, flagError("initial-cluster-state", "%q is neither new nor existing nor auto", s))
	}
	if c.BootstrapTokenFile != "" && !c.Auth {
		errs = append(errs, flagError("bootstrap-token-file", "has no effect without --auth"))
	}
	return errors.Join(errs...)
}

// validateZone refuses a name that is unlikely to match the label zone of a datanode.
func validateZone(zone string) error {
	switch {
	case len(zone) > metasrv.MaxNameLength || !utf8.ValidString(zone):
		return flagError("zone", "must be text of at most %d bytes, like the label zone of datanodes", metasrv.MaxNameLength)
	case strings.ContainsFunc(zone, unicode.IsControl):
		return flagError("zone", "%q has a line break or another control character; remove it", zone)
	case zone != strings.TrimSpace(zone):
		return flagError("zone", "%q begins or ends with a space; remove it", zone)
	case strings.Contains(zone, ","):
		return flagError("zone", "%q has a comma, but a member is in one zone; give one name, for example a", zone)
	case strings.Contains(zone, "="):
		return flagError("zone", `%q has "="; give only the value of the label, for example a for zone=a`, zone)
	}
	return nil
}

func (c *Config) validateAudit() error {
	var errs []error
	if size := c.AuditLogMaxSize; c.AuditLog != "" && (size == 0 || size%(1<<20) != 0 || size > 1<<40) {
		errs = append(errs, flagError("audit-log-max-size", "must be whole MiB, from 1MiB to 1TiB"))
	}
	if c.AuditLogMaxFiles < 0 {
		errs = append(errs, flagError("audit-log-max-files", "is %d; it can be 0, which keeps all files, or more", c.AuditLogMaxFiles))
	}
	return errors.Join(errs...)
}

func (c *Config) validateAddresses() error {
	var errs []error
	for _, a := range []struct {
		flag, addr, filesPrefix string
		files                   certs.Files
		tokens                  bool
	}{
		{"grpc-addr", c.GRPCAddr, "", c.TLS, c.Auth}, {"raft-addr", c.RaftAddr, "peer-", c.PeerTLS, false}, {"http-addr", c.HTTPAddr, "", c.TLS, c.Auth},
	} {
		// A port counts as authenticated if it requires client certificates, or tokens over
		// mandatory TLS. Without TLS, tokens could be intercepted.
		encrypted := a.files.Cert != "" && !c.AllowPlaintext
		errs = append(errs, c.validateListenAddr(a.flag, a.addr, a.filesPrefix, c.requiresClientCert(a.files) || encrypted && a.tokens))
	}
	for _, host := range c.HTTPAllowedHosts {
		if host == "" || strings.ContainsAny(host, "/* ") {
			errs = append(errs, flagError("http-allowed-hosts", "%q is not a host name, such as metasrv.example.org", host))
		}
	}
	errs = append(errs, c.validatePprof(), c.validatePorts(),
		validateAdvertisedAddr("advertise-grpc-addr", c.AdvertiseGRPCAddr, "grpc-addr", c.GRPCAddr),
		validateAdvertisedAddr("advertise-raft-addr", c.AdvertiseRaftAddr, "raft-addr", c.RaftAddr))
	return errors.Join(errs...)
}

// validatePorts returns an error if two listen addresses are equal. Port 0 never conflicts.
func (c *Config) validatePorts() error {
	ports := []listenerSpec{{flag: "grpc-addr", addr: c.GRPCAddr}, {flag: "raft-addr", addr: c.RaftAddr}, {flag: "http-addr", addr: c.HTTPAddr}}
	for i, p := range ports {
		for _, before := range ports[:i] {
			if p.addr == before.addr && p.addr != "" && !strings.HasSuffix(p.addr, ":0") {
				return p.conflictError(before)
			}
		}
	}
	return nil
}

// validateListenAddr rejects an unauthenticated, non-loopback listen address unless Insecure is
// set. authenticates is true if the port requires a certificate or token. filesPrefix is the prefix
// of the port's TLS flags: "" or "peer-".
func (c *Config) validateListenAddr(flag, addr, filesPrefix string, authenticates bool) error {
	host, err := hostport.Host(addr)
	if err != nil {
		return flagError(flag, "%q is not an address: %v; write host:port, for example 127.0.0.1:3002", addr, err)
	}
	if !c.Insecure && !authenticates && !hostport.IsLoopback(host) {
		tokens := ""
		if filesPrefix == "" { // the raft port doesn't support tokens
			tokens = " or for tokens with --auth"
		}
		return flagError(flag, "%s can be reached from other machines, and whoever reaches it can read and change the metadata. "+
			"Encrypt it with --%[2]scert-file and --%[2]skey-file, without --allow-plaintext, and ask for certificates with --%[2]strusted-ca-file%[3]s; "+
			"or add --insecure if that network is trusted; or listen on 127.0.0.1", addr, filesPrefix, tokens)
	}
	return nil
}

// validatePprof returns an error if the profiler address is not on loopback, even with --insecure.
func (c *Config) validatePprof() error {
	if c.PprofAddr == "" {
		return nil
	}
	host, err := hostport.Host(c.PprofAddr)
	switch {
	case err != nil:
		return flagError("pprof-addr", "%q is not an address: %v; write host:port, for example 127.0.0.1:3005", c.PprofAddr, err)
	case !hostport.IsLoopback(host):
		return flagError("pprof-addr", "%s can be reached from other machines, and profiles show what this process does; "+
			"listen on 127.0.0.1 and reach it through ssh", c.PprofAddr)
	}
	return nil
}

// validateAdvertisedAddr checks that the advertised address addr can be dialed. If addr is empty,
// it checks the listen address.
func validateAdvertisedAddr(flag, addr, listenFlag, listen string) error {
	if addr == "" {
		if host, err := hostport.Host(listen); err == nil && hostport.IsUnspecified(host) {
			return flagError(flag, "is needed, since others can't dial --%s %s; name the address at which they reach this member",
				listenFlag, listen)
		}
		return nil
	}
	host, err := hostport.Host(addr)
	switch {
	case err != nil:
		return flagError(flag, "%q is not an address: %v; write host:port", addr, err)
	case hostport.IsUnspecified(host):
		return flagError(flag, "%s can't be dialled; name the address at which others reach this member", addr)
	}
	return nil
}

// ValidateBootstrap validates InitialCluster, which only matters for a member without data.
func (c *Config) ValidateBootstrap() error {
	if len(c.InitialCluster) == 0 {
		return nil
	}
	var errs []error
	addresses, own := map[string]string{}, false
	for _, p := range c.InitialCluster {
		if other, taken := addresses[p.RaftAddr]; taken {
			errs = append(errs, flagError("initial-cluster", "members %s and %s have the same address %s", other, p.ID, p.RaftAddr))
		}
		addresses[p.RaftAddr] = p.ID
		if p.ID != c.NodeID {
			continue
		}
		own = true
		if advertised := c.advertisedRaftAddr(); p.RaftAddr != advertised {
			errs = append(errs, flagError("initial-cluster", "has %s for member %s, but that member is reached at %s; make it the same as "+
				"--advertise-raft-addr (or --raft-addr)", p.RaftAddr, p.ID, advertised))
		}
	}
	if !own && c.InitialClusterState != raftfsm.ClusterExisting && c.InitialClusterState != raftfsm.ClusterAuto {
		errs = append(errs, flagError("initial-cluster", "has the members %s, but not this one, --member-id %s: add %s=%s",
			strings.Join(memberIDs(c.InitialCluster), ", "), c.NodeID, c.NodeID, c.advertisedRaftAddr()))
	}
	return errors.Join(errs...)
}

// missingClusterStateError returns the error for a member with neither data nor
// InitialClusterState.
func (c *Config) missingClusterStateError() error {
	return flagError("initial-cluster-state", "is needed, because %s holds no data of a member yet (if it had some, is its volume mounted?): new bootstraps the cluster that "+
		"--initial-cluster names, existing waits until a cluster takes this member in, auto asks the other members", c.DataDir)
}

func (c *Config) validateDurations() error {
	var errs []error
	if c.HeartbeatInterval < time.Millisecond {
		errs = append(errs, flagError("heartbeat-interval", "%s is shorter than 1ms", c.HeartbeatInterval))
	}
	if c.SuspectAfter <= c.HeartbeatInterval {
		errs = append(errs, flagError("suspect-after", "%s must be longer than --heartbeat-interval %s, or every node is suspect",
			c.SuspectAfter, c.HeartbeatInterval))
	}
	if c.DownAfter <= c.SuspectAfter {
		errs = append(errs, flagError("down-after", "%s must be longer than --suspect-after %s", c.DownAfter, c.SuspectAfter))
	}
	if c.RepairAfter < 0 || c.RepairAfter > 0 && c.RepairAfter < c.DownAfter {
		errs = append(errs, flagError("repair-after", "%s is shorter than --down-after %s; 0 means never", c.RepairAfter, c.DownAfter))
	}
	if c.RegionLease > config.MaxLease {
		errs = append(errs, flagError("region-lease", "%s is longer than %s", c.RegionLease, config.MaxLease))
	}
	if c.RegionLease < control.MinHeartbeatsPerLease*c.HeartbeatInterval {
		errs = append(errs, flagError("region-lease", "%s must be at least twice as long as --heartbeat-interval %s, or one lost heartbeat "+
			"stops all writes on its node", c.RegionLease, c.HeartbeatInterval))
	}
	if w := c.LoadWindow; w != 0 && (w < minLoadWindow || maxLoadWindow%w != 0 || w%time.Second != 0) {
		errs = append(errs, flagError("load-window", "%s can't be used: it can be %s, or a part of that for tests, such as 1m or %s",
			w, maxLoadWindow, minLoadWindow))
	}
	if t := c.Timing.DiskTimeout; t < 0 || t > 0 && t < time.Second {
		errs = append(errs, flagError("disk-timeout", "%s is too short for a disk: use 1s or more, or 0 to wait for ever", t))
	}
	if c.ShutdownTimeout <= 0 {
		errs = append(errs, flagError("shutdown-timeout", "%s is not a time span above 0", c.ShutdownTimeout))
	}
	return errors.Join(errs...)
}

func (c *Config) validatePlatform() error {
	switch {
	case c.PlatformURL == "" && c.PlatformAuthorizationFile != "":
		return flagError("platform-url", "is needed beside --platform-authorization-file")
	case c.PlatformURL == "" && c.PlatformSecretFile == "":
		return nil
	case c.PlatformURL == "":
		return flagError("platform-url", "is needed beside --platform-secret-file")
	case c.PlatformSecretFile == "":
		return flagError("platform-secret-file", "is needed beside --platform-url, because the platform must know who asks for datanodes")
	}
	if err := capacity.CheckURL(c.PlatformURL); err != nil {
		return flagError("platform-url", "%v", err)
	}
	return nil
}
