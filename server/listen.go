package server

import (
	"errors"
	"net"
	"slices"
	"syscall"

	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/server/internal/hostport"
)

// listeners holds a member's network listeners. pprof is nil if the profiler is off. They are
// opened early, so that a port conflict fails the start without side effects.
type listeners struct {
	grpc, raft, http, pprof net.Listener
}

func openListeners(c *Config) (*listeners, error) {
	l := &listeners{}
	ports := []listenerSpec{
		{"grpc-addr", c.GRPCAddr, c.Listen, &l.grpc},
		{"raft-addr", c.RaftAddr, c.Network.Listen, &l.raft},
		{"http-addr", c.HTTPAddr, c.Listen, &l.http},
		{"pprof-addr", c.PprofAddr, c.Listen, &l.pprof},
	}
	for i, p := range ports {
		if p.addr == "" {
			continue
		}
		opened, err := p.listen(p.addr)
		if err != nil {
			return nil, errors.Join(p.listenError(ports[:i], err), l.close())
		}
		*p.dest = opened
	}
	return l, nil
}

// listenerSpec describes one listener to open, and the flag that configures its address.
type listenerSpec struct {
	flag, addr string
	listen     func(addr string) (net.Listener, error)
	dest       *net.Listener
}

func listenTCP(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

// listenError converts a failure to listen on p to a ConfigError with advice. It checks alreadyOpen
// for a conflict with one of the member's own ports.
func (p listenerSpec) listenError(alreadyOpen []listenerSpec, err error) error {
	flag, addr := p.flag, p.addr
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		if i := slices.IndexFunc(alreadyOpen, p.conflictsWith); i >= 0 {
			return p.conflictError(alreadyOpen[i])
		}
		return flagError(flag, "%s is in use by another process; stop that one, or choose another address", addr)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return flagError(flag, "%s is not an address of this machine; listen on one of its own and name the other one with --advertise-%s",
			addr, flag)
	case errors.Is(err, syscall.EACCES):
		return flagError(flag, "%s may not be listened on by this user; ports below 1024 need a privilege", addr)
	}
	return flagError(flag, "listen on %s: %v", addr, err)
}

// conflictError returns the error for two of the member's listeners that use the same port.
func (p listenerSpec) conflictError(by listenerSpec) error {
	return flagError(p.flag, "%s has the same port as --%s %s; choose another port for one of them", p.addr, by.flag, by.addr)
}

// conflictsWith reports whether p's address overlaps with the address of the given open listener.
func (p listenerSpec) conflictsWith(opened listenerSpec) bool {
	if *opened.dest == nil {
		return false
	}
	has, ok := (*opened.dest).Addr().(*net.TCPAddr)
	want, err := net.ResolveTCPAddr("tcp", p.addr)
	return ok && err == nil && has.Port == want.Port &&
		(has.IP.Equal(want.IP) || has.IP.IsUnspecified() || want.IP == nil || want.IP.IsUnspecified())
}

func (l *listeners) close() error {
	var errs []error
	for _, open := range []net.Listener{l.grpc, l.raft, l.http, l.pprof} {
		if open == nil {
			continue
		}
		if err := open.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// preopenedNetwork is a Network whose Listen returns an already open listener.
type preopenedNetwork struct {
	peernet.Network
	listener net.Listener
}

// Listen returns the open listener. It ignores the address.
func (n preopenedNetwork) Listen(string) (net.Listener, error) { return n.listener, nil }

// raftAddrToAdvertise returns the raft address that peers dial: the configured address if set, or
// else the listen address. A host name is kept, so that it is resolved on each dial.
//
// This function is not used for the gRPC address, which defaults to an IP address. Clients may be
// unable to resolve the name, and gRPC's DNS lookups can delay a connection by ten seconds.
func raftAddrToAdvertise(configured, listen string, l net.Listener) string {
	if configured != "" {
		return configured
	}
	host, _, err := net.SplitHostPort(listen)
	_, port, failed := net.SplitHostPort(l.Addr().String()) // l has the port that the system chose for port 0
	if err != nil || failed != nil || host == "" || net.ParseIP(host) != nil {
		return l.Addr().String()
	}
	return net.JoinHostPort(host, port)
}

// httpAddrToAdvertise returns the HTTP address to advertise. For a wildcard listener, it uses the
// host of the advertised gRPC address.
func httpAddrToAdvertise(c *Config, l net.Listener) string {
	addr := l.Addr().String()
	host, port, err := net.SplitHostPort(addr)
	if err != nil || !hostport.IsUnspecified(host) {
		return addr
	}
	if reached, _, err := net.SplitHostPort(c.AdvertiseGRPCAddr); err == nil {
		return net.JoinHostPort(reached, port)
	}
	return addr
}
