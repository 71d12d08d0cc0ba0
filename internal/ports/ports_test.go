package ports

import (
	"errors"
	"io"
	"net"
	"testing"
)

// Systems choose ports from 32768 on for listeners without a fixed port and for connections. Free
// must return lower ports, so that nothing else takes them.
func TestFreeAddressesStayFree(t *testing.T) {
	addrs, err := Free(50)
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
		addrs, err := Free(1)
		if err != nil {
			t.Fatal(err)
		}
		if found[addrs[0]] {
			t.Fatalf("%s was returned twice", addrs[0])
		}
		found[addrs[0]] = true
	}
}

func TestTrapCountsConnections(t *testing.T) {
	trap, err := SetTrap()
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
