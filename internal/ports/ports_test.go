package ports

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
)

// Systems choose ports from 32768 on for listeners without a fixed port and for connections.
// ReserveAddrs must return lower ports, so that nothing else takes them.
func TestFreeAddressesStayFree(t *testing.T) {
	addrs, err := ReserveAddrs(50)
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for _, a := range addrs {
		if found[a] {
			t.Errorf("%s was found twice", a)
		}
		found[a] = true
		addr, err := net.ResolveTCPAddr("tcp", a)
		if err != nil || addr.Port >= 32768 {
			t.Errorf("found %s, %v", a, err)
		}
	}
}

// Without reservations, 600 of 20,000 ports would almost surely have one port twice.
func TestFreeReturnsNoAddressTwice(t *testing.T) {
	found := map[string]bool{}
	for range 600 {
		addrs, err := ReserveAddrs(1)
		if err != nil {
			t.Fatal(err)
		}
		if found[addrs[0]] {
			t.Fatalf("%s was returned twice", addrs[0])
		}
		found[addrs[0]] = true
	}
}

// A child process has copies of all sockets from its fork until its exec. That must not keep a free
// port in use.
func TestFreeAddressesCanBeUsedWhileProcessesStart(t *testing.T) {
	done := make(chan struct{})
	var starting sync.WaitGroup
	defer starting.Wait()
	defer close(done)
	for range 4 {
		starting.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
					// The folder is no program, so the child ends at its exec.
					_, _ = os.StartProcess(os.TempDir(), nil, &os.ProcAttr{})
				}
			}
		})
	}
	for range 1000 {
		addrs, err := ReserveAddrs(1)
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", addrs[0])
		if err != nil {
			t.Fatal(err)
		}
		_ = l.Close()
	}
}

func TestPortWithAListenerIsNotReserved(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := reserve(l.Addr().(*net.TCPAddr).Port); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("reserving the port of a listener ends with %v", err)
	}
}

func TestTrapCountsConnections(t *testing.T) {
	trap, err := NewConnCounter()
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", trap.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a read from the trap ended with %v, want the end of the connection", err)
	}
	if n := trap.Close(); n != 1 {
		t.Errorf("the trap had %d connections, want 1", n)
	}
}
