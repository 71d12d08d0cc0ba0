// Package hosts gives tests hosts on a network that fails: with delay, loss, limited bandwidth,
// cuts and dropped large packets. Programs use the TCP of the kernel, as on real machines.
//
// A host is a Linux network namespace with a tun device. The test process carries the packets
// between the devices of one Network, and drops all others. So a host has no route out, and
// several networks can run at once with the same addresses.
//
// A test package calls Main in its TestMain. Main needs root, or user namespaces and access to
// /dev/net/tun.
package hosts

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"sync"
)

// ErrRefused means that this machine doesn't let the process make hosts.
var ErrRefused = errors.New("this machine refuses network namespaces with tun devices")

// subnet has the addresses of all hosts. The last byte of an address is the number of its host.
var subnet = netip.MustParsePrefix("10.77.0.0/24")

const maxHosts = 254

// Network is a set of hosts, and the links between them. A new link has no delay and no fault.
// Network is safe for concurrent use.
type Network struct {
	workers sync.WaitGroup
	closed  chan struct{}

	mu    sync.Mutex
	hosts []*Host
	wire  wire
}

// Host is a network namespace with one address, and a loopback device.
type Host struct {
	Name, Zone string
	IP         netip.Addr

	namespace, device *os.File
}

// Group is a set of hosts.
type Group []*Host

// Without returns the hosts of g that are not in other.
func (g Group) Without(other Group) Group {
	return slices.DeleteFunc(slices.Clone(g), func(h *Host) bool { return slices.Contains(other, h) })
}

// New returns a network without hosts. seed decides which packets a lossy link drops. The caller
// closes the network.
func New(seed uint64) *Network {
	return &Network{closed: make(chan struct{}), wire: newWire(seed)}
}

// Add makes a host. The error is ErrRefused if the machine doesn't allow that.
func (n *Network) Add(name, zone string) (*Host, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.hosts) == maxHosts {
		return nil, fmt.Errorf("add host %s: the network has %d hosts", name, maxHosts)
	}
	ip := subnet.Addr().As4()
	ip[3] = byte(len(n.hosts) + 1)
	h := &Host{Name: name, Zone: zone, IP: netip.AddrFrom4(ip)}
	if err := h.create(); err != nil {
		return nil, fmt.Errorf("add host %s: %w", name, err)
	}
	n.hosts = append(n.hosts, h)
	n.workers.Go(func() { n.receive(h) })
	return h, nil
}

// All returns all hosts.
func (n *Network) All() Group {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.hosts)
}

// Zones returns the hosts of the named zones.
func (n *Network) Zones(zones ...string) Group {
	return slices.DeleteFunc(n.All(), func(h *Host) bool { return !slices.Contains(zones, h.Zone) })
}

// Close removes the devices of all hosts. The kernel frees a namespace after its last process and
// socket.
func (n *Network) Close() (err error) {
	close(n.closed)
	for _, h := range n.All() {
		err = errors.Join(err, h.device.Close(), h.namespace.Close())
	}
	n.workers.Wait()
	return err
}

// Addr returns the address of a port of the host.
func (h *Host) Addr(port uint16) string { return netip.AddrPortFrom(h.IP, port).String() }

// Start starts cmd on the host. It uses the calling thread, so it suits proc.Config.Start.
func (h *Host) Start(cmd *exec.Cmd) error { return h.Do(cmd.Start) }

// Dial connects from the host to addr, which has an IP address and a port.
func (h *Host) Dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	// For a name, package net would open sockets on other threads, outside the host.
	if _, err := netip.ParseAddrPort(addr); err != nil {
		return nil, fmt.Errorf("dial from host %s: %w", h.Name, err)
	}
	err = h.Do(func() error {
		conn, err = (&net.Dialer{}).DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}
