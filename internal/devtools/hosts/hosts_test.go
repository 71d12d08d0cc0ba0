package hosts_test

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/hosts"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

const (
	port    = 7
	timeout = 30 * time.Second
	// ipAndUDPHeaders is the size of a packet without its payload.
	ipAndUDPHeaders = 28
)

func TestMain(m *testing.M) { os.Exit(hosts.Main(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newNetwork returns a network with one host in each of the zones a, b and c.
func newNetwork(t *testing.T) (n *hosts.Network, a, b, c *hosts.Host) {
	t.Parallel()
	n = hosts.New(1)
	t.Cleanup(func() { must(t, n.Close()) })
	for _, zone := range []string{"a", "b", "c"} {
		_, err := n.Add("host-"+zone, zone)
		if errors.Is(err, hosts.ErrRefused) {
			t.Skip(err)
		}
		must(t, err)
	}
	all := n.All()
	return n, all[0], all[1], all[2]
}

// path is a UDP flow from one host to another.
type path struct {
	t        *testing.T
	sender   net.Conn
	receiver net.PacketConn
}

func newPath(t *testing.T, from, to *hosts.Host) path {
	p := path{t: t}
	must(t, to.Do(func() (err error) {
		p.receiver, err = net.ListenPacket("udp", to.Addr(0))
		return err
	}))
	t.Cleanup(func() { p.receiver.Close() })
	var err error
	p.sender, err = from.Dial(t.Context(), "udp", p.receiver.LocalAddr().String())
	must(t, err)
	t.Cleanup(func() { p.sender.Close() })
	return p
}

// send sends an IP packet of the given size.
func (p path) send(size int) {
	_, err := p.sender.Write(make([]byte, size-ipAndUDPHeaders))
	must(p.t, err)
}

// receive returns the size of the next IP packet.
func (p path) receive() int {
	must(p.t, p.receiver.SetReadDeadline(time.Now().Add(timeout)))
	size, _, err := p.receiver.ReadFrom(make([]byte, 2000))
	must(p.t, err)
	return size + ipAndUDPHeaders
}

func TestDelayHoldsBackBothDirections(t *testing.T) {
	suite.E2E(t)
	n, a, b, c := newNetwork(t)
	const roundTrip = 200 * time.Millisecond
	n.Delay(n.Zones("a"), n.Zones("b"), roundTrip)
	// fastest returns the least of several times, which a busy machine rarely spoils.
	fastest := func(p path) time.Duration {
		least := timeout
		for range 5 {
			began := time.Now()
			p.send(100)
			p.receive()
			least = min(least, time.Since(began))
		}
		return least
	}
	for _, p := range []path{newPath(t, a, b), newPath(t, b, a)} {
		if took := fastest(p); took < roundTrip/2 || took >= roundTrip {
			t.Errorf("a packet from %s took %s", p.sender.LocalAddr(), took)
		}
	}
	if took := fastest(newPath(t, a, c)); took >= roundTrip/2 {
		t.Errorf("a packet on another link took %s", took)
	}
}

func TestFaultsDropPacketsUntilHealed(t *testing.T) {
	suite.E2E(t)
	const size, marker = 1401, 100
	for name, test := range map[string]struct {
		inject         func(n *hosts.Network, a, b hosts.Group)
		dropsOnWayBack bool
	}{
		"cut":           {(*hosts.Network).Cut, true},
		"one-way cut":   {(*hosts.Network).CutOneWay, false},
		"large packets": {func(n *hosts.Network, a, b hosts.Group) { n.DropLarge(a, b, size-1) }, true},
		"total loss":    {func(n *hosts.Network, a, b hosts.Group) { n.Lose(a, b, 1) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			n, a, b, c := newNetwork(t)
			// passes sends a packet under the fault, and then a marker without the fault.
			passes := func(from, to *hosts.Host) bool {
				p := newPath(t, from, to)
				test.inject(n, n.Zones("a"), n.Zones("b"))
				p.send(size)
				// A host's packets are forwarded in order, so the first one has met its fate after
				// this one.
				healthy := newPath(t, from, c)
				healthy.send(size)
				healthy.receive()
				n.Heal()
				p.send(marker)
				return p.receive() == size
			}
			if passes(a, b) {
				t.Error("a packet has passed from a to b")
			}
			if got := passes(b, a); got == test.dropsOnWayBack {
				t.Errorf("a packet has passed from b to a: %t", got)
			}
		})
	}
}

func TestPacketOfTheMTUPasses(t *testing.T) {
	suite.E2E(t)
	n, a, b, _ := newNetwork(t)
	n.DropLarge(n.All(), n.All(), 1400)
	p := newPath(t, a, b)
	p.send(1400)
	if size := p.receive(); size != 1400 {
		t.Errorf("a packet of %d bytes has arrived", size)
	}
}

func TestLossDropsItsShare(t *testing.T) {
	suite.E2E(t)
	n, a, b, c := newNetwork(t)
	const packets, size = 2000, 100
	n.Lose(n.Zones("a"), n.Zones("b"), 0.2)
	lossy := newPath(t, a, b)
	healthy := newPath(t, a, c)
	for range packets / 100 {
		for range 100 {
			lossy.send(size)
		}
		healthy.send(size)
		healthy.receive() // the queue of the device is empty again
	}
	if passed := n.Sent(n.Zones("a"), n.Zones("b")) / size; passed < 1500 || passed > 1700 {
		t.Errorf("%d of %d packets have passed a loss of 20 %%", passed, packets)
	}
}

// transfer sends bytes over TCP, and returns when all have arrived.
func transfer(t *testing.T, from, to *hosts.Host, bytes int) error {
	var listener net.Listener
	err := to.Do(func() (err error) {
		listener, err = net.Listen("tcp", to.Addr(port))
		return err
	})
	if err != nil {
		return err
	}
	defer listener.Close()
	sender, err := from.Dial(t.Context(), "tcp", to.Addr(port))
	if err != nil {
		return err
	}
	var writer sync.WaitGroup
	defer writer.Wait()
	defer sender.Close()
	writer.Go(func() { sender.Write(make([]byte, bytes)) })
	receiver, err := listener.Accept()
	if err != nil {
		return err
	}
	defer receiver.Close()
	receiver.SetReadDeadline(time.Now().Add(timeout))
	_, err = io.CopyN(io.Discard, receiver, int64(bytes))
	return err
}

func TestHostsShareALimit(t *testing.T) {
	suite.E2E(t)
	n, a, b, c := newNetwork(t)
	n.Limit(n.Zones("a"), n.Zones("b", "c"), 8e6)
	began := time.Now()
	var transfers sync.WaitGroup
	for _, to := range []*hosts.Host{b, c} {
		transfers.Go(func() {
			if err := transfer(t, a, to, 500e3); err != nil {
				t.Error(err)
			}
		})
	}
	transfers.Wait()
	took := time.Since(began)
	t.Logf("two transfers of 500 kB took %s at 1 MB/s", took)
	if took < time.Second {
		t.Error("the transfers have exceeded the limit")
	}
}

func TestHostHasNoRouteOut(t *testing.T) {
	suite.E2E(t)
	_, a, _, _ := newNetwork(t)
	cmd := exec.Command("cat", "/proc/self/net/route")
	var table strings.Builder
	cmd.Stdout = &table
	must(t, a.Start(cmd))
	must(t, cmd.Wait())
	routes := strings.Split(strings.TrimSpace(table.String()), "\n")[1:]
	if len(routes) != 1 || !strings.HasPrefix(routes[0], "wire\t00004D0A\t") {
		t.Errorf("a process on the host has these routes, and should have only 10.77.0.0: %q", routes)
	}
	// The test process has only a loopback device, also on the thread that was on the host.
	devices, err := net.Interfaces()
	must(t, err)
	for _, device := range devices {
		if device.Flags&net.FlagUp != 0 {
			t.Errorf("the test process can use the device %s", device.Name)
		}
	}
}

func TestNetworksAreSeparate(t *testing.T) {
	suite.E2E(t)
	_, a, b, _ := newNetwork(t)
	other := hosts.New(1)
	defer other.Close()
	twin, err := other.Add("twin", "a")
	must(t, err)
	if twin.IP != a.IP {
		t.Fatalf("the first hosts have the addresses %s and %s", a.IP, twin.IP)
	}
	must(t, twin.Do(func() error {
		listener, err := net.Listen("tcp", twin.Addr(port))
		if err == nil {
			t.Cleanup(func() { listener.Close() })
		}
		return err
	}))
	if _, err := b.Dial(t.Context(), "tcp", a.Addr(port)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a dial to a port that is open only in another network returned %v", err)
	}
}
