package datanode_test

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// gate is a proxy in front of a datanode. While the gate is shut, no data passes and connections
// stay open, as if the datanode hung.
type gate struct {
	network  *memnet.Host
	listener net.Listener

	mu     sync.Mutex
	target string
	shut   chan struct{} // closed when the gate opens again, nil while it is open
	conns  map[net.Conn]bool
	// dials is the number of connections that were made.
	dials int
	// left is how many bytes may pass to the datanode before atLimit is called, with mu held. 0
	// means no limit.
	left    int
	atLimit func()
	work    sync.WaitGroup
}

func newGate(t *testing.T) *gate {
	t.Helper()
	listener := listen(t)
	g := &gate{network: network(t), listener: listener, conns: map[net.Conn]bool{}}
	g.work.Go(g.accept)
	t.Cleanup(func() {
		g.open()
		_ = listener.Close()
		g.mu.Lock()
		for conn := range g.conns {
			_ = conn.Close()
		}
		g.mu.Unlock()
		g.work.Wait()
	})
	return g
}

func (g *gate) addr() string { return g.listener.Addr().String() }

// leadTo sets the address of the datanode.
func (g *gate) leadTo(addr string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.target = addr
}

func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut = make(chan struct{})
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut != nil {
		close(g.shut)
		g.shut = nil
	}
}

// cutAfter cuts all connections after the given number of further bytes to the datanode. Later
// connections work.
func (g *gate) cutAfter(bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.left, g.atLimit = bytes, func() {
		for conn := range g.conns {
			_ = conn.Close()
		}
	}
}

// shutAfter shuts the gate after the given number of further bytes to the datanode.
func (g *gate) shutAfter(bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.left, g.atLimit = bytes, func() { g.shut = make(chan struct{}) }
}

// spend counts bytes that are about to pass to the datanode.
func (g *gate) spend(bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.left == 0 {
		return
	}
	if g.left -= bytes; g.left > 0 {
		return
	}
	g.left = 0
	g.atLimit()
}

// belowLimit reports whether the limit of cutAfter or shutAfter is still to be reached.
func (g *gate) belowLimit() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.left > 0
}

// dialled returns how many connections were made.
func (g *gate) dialled() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.dials
}

func (g *gate) pass() {
	g.mu.Lock()
	shut := g.shut
	g.mu.Unlock()
	if shut != nil {
		<-shut
	}
}

func (g *gate) accept() {
	for {
		from, err := g.listener.Accept()
		if err != nil {
			return
		}
		g.work.Go(func() {
			g.mu.Lock()
			target := g.target
			g.dials++
			g.mu.Unlock()
			to, err := g.network.Dial(context.Background(), target)
			if err != nil {
				_ = from.Close()
				return
			}
			g.mu.Lock()
			g.conns[from], g.conns[to] = true, true
			g.mu.Unlock()
			var both sync.WaitGroup
			both.Go(func() { g.copy(to, from, g.spend) })
			both.Go(func() { g.copy(from, to, func(int) {}) })
			both.Wait()
		})
	}
}

// copy forwards data and calls spend with the size of each part.
func (g *gate) copy(to, from net.Conn, spend func(bytes int)) {
	defer func() { _, _ = to.Close(), from.Close() }()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		spend(n)
		g.pass()
		if n > 0 {
			if _, err := to.Write(buffer[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// leftovers returns the temporary files in a datanode's folder.
func leftovers(t *testing.T, n *node) []string {
	t.Helper()
	left, err := filepath.Glob(filepath.Join(n.config.DataDir, "*.tmp*"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(left, func(path string) bool { return strings.HasSuffix(path, pagesums.Suffix) })
}
