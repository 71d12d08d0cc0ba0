//go:build !linux

package transfer

import "net"

func readSocket(_, _ *net.TCPAddr) (_ counters, known bool) { return counters{}, false }
