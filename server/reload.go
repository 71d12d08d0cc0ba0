package server

import (
	"cmp"

	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// flagReloaders maps each reloadable flag, except the TLS files, to the function that applies its
// new value.
var flagReloaders = map[string]func(s *Server, next *Config){
	"min-free-disk": func(s *Server, next *Config) {
		if node, ok := s.member.Node.(*raftfsm.Node); ok { // simulated nodes have no disk
			node.SetMinFreeDisk(next.MinFreeDisk)
			s.loads.SetMinFreeDisk(next.MinFreeDisk)
		}
	},
	"leader-priority": func(s *Server, next *Config) {
		if node, ok := s.member.Node.(*raftfsm.Node); ok {
			node.SetLeaderPriority(*cmp.Or(next.LeaderPriority, new(uint32(raftfsm.DefaultLeaderPriority))))
		}
	},
	"peer-cert-allowed-cn":       reloadPeerAllowlist,
	"peer-cert-allowed-uri":      reloadPeerAllowlist,
	"max-connections":            reloadLimits,
	"max-connections-per-client": reloadLimits,
	"max-concurrent-streams":     func(s *Server, next *Config) { s.grpc.SetMaxConcurrentStreams(next.Limits.ConcurrentStreams) },
	"max-requests-inflight":      reloadLimits,
	"max-request-memory":         reloadLimits,
	"max-streams":                reloadLimits,
	"max-streams-per-caller":     reloadLimits,
	"max-request-rate":           reloadLimits,
}

func reloadLimits(s *Server, next *Config) { s.pipeline.Limiter.SetLimits(admit.Limits(next.Limits)) }

func reloadPeerAllowlist(s *Server, next *Config) {
	if network, ok := s.cfg.Network.(*peernet.TLS); ok {
		network.SetAllowlist(next.PeerAllowed)
	}
}

// tlsFileFlags maps each TLS file flag to a getter for its path.
var tlsFileFlags = map[string]func(*Config) string{
	"cert-file":            func(c *Config) string { return c.TLS.Cert },
	"key-file":             func(c *Config) string { return c.TLS.Key },
	"trusted-ca-file":      func(c *Config) string { return c.TLS.TrustedCA },
	"client-crl-file":      func(c *Config) string { return c.TLS.CRL },
	"peer-cert-file":       func(c *Config) string { return c.PeerTLS.Cert },
	"peer-key-file":        func(c *Config) string { return c.PeerTLS.Key },
	"peer-trusted-ca-file": func(c *Config) string { return c.PeerTLS.TrustedCA },
}

// Reloadable reports whether flag can be changed without a restart.
func Reloadable(flag string) bool {
	return flagReloaders[flag] != nil || tlsFileFlags[flag] != nil
}

// Reloadable reports whether Reload can change flag to its value in the next configuration. A TLS
// file may move to a new path. Adding or removing a TLS file needs a restart, because that changes
// who may connect.
func (s *Server) Reloadable(flag string, next *Config) bool {
	if file := tlsFileFlags[flag]; file != nil {
		return (file(&s.cfg) == "") == (file(next) == "")
	}
	return flagReloaders[flag] != nil
}

// Reload applies the reloadable options in next and rereads the certificates. If a certificate is
// invalid, it changes nothing and returns a ConfigError.
func (s *Server) Reload(next *Config) error {
	var apply []func()
	if s.tls != nil {
		use, err := s.tls.Certs.Reload(next.TLS)
		if err != nil {
			return flagError("cert-file", "%v", err)
		}
		apply = append(apply, use)
	}
	if network, ok := s.cfg.Network.(*peernet.TLS); ok {
		use, err := network.Certs.Reload(next.PeerTLS)
		if err != nil {
			return flagError("peer-cert-file", "%v", err)
		}
		apply = append(apply, use)
	}
	for _, change := range flagReloaders {
		change(s, next)
	}
	for _, use := range apply {
		use()
	}
	return nil
}
