package transfer

import (
	"encoding/binary"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// These types and constants are those of linux/inet_diag.h.
type (
	socketID struct {
		LocalPort, RemotePort [2]byte
		LocalIP, RemoteIP     [16]byte
		Interface             uint32
		Cookie                [2]uint32
	}
	diagRequest struct {
		Header                          unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		ID                              socketID
	}
	diagResponse struct {
		Family, State, Timer, Retransmits          uint8
		ID                                         socketID
		Expires, ReadQueue, WriteQueue, UID, Inode uint32
	}
)

const (
	diagInfo     = 2
	diagNoCookie = ^uint32(0)
)

// readSocket asks the kernel for a socket by its addresses, as ss(8) does. That needs no privilege,
// and works with any dialer and any TLS.
func readSocket(local, remote *net.TCPAddr) (_ counters, known bool) {
	request, err := binary.Append(nil, binary.NativeEndian, newDiagRequest(local, remote))
	if err != nil {
		return counters{}, false
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return counters{}, false
	}
	defer func() { _ = unix.Close(fd) }()
	if _, err := unix.Write(fd, request); err != nil {
		return counters{}, false
	}
	response := make([]byte, 2048)
	n, err := unix.Read(fd, response) // the kernel has responded during the write
	if err != nil {
		return counters{}, false
	}
	messages, err := syscall.ParseNetlinkMessage(response[:n])
	if err != nil || len(messages) == 0 || messages[0].Header.Type != unix.SOCK_DIAG_BY_FAMILY {
		return counters{}, false
	}
	return parseDiagResponse(messages[0].Data)
}

func newDiagRequest(local, remote *net.TCPAddr) diagRequest {
	r := diagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, Extensions: 1 << (diagInfo - 1)}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	r.ID.Cookie = [2]uint32{diagNoCookie, diagNoCookie}
	binary.BigEndian.PutUint16(r.ID.LocalPort[:], uint16(local.Port))
	binary.BigEndian.PutUint16(r.ID.RemotePort[:], uint16(remote.Port))
	from, to := local.IP.To4(), remote.IP.To4()
	if to == nil {
		r.Family = unix.AF_INET6
		from = local.IP
		to = remote.IP
	}
	copy(r.ID.LocalIP[:], from)
	copy(r.ID.RemoteIP[:], to)
	return r
}

func parseDiagResponse(data []byte) (_ counters, known bool) {
	var socket diagResponse
	n, err := binary.Decode(data, binary.NativeEndian, &socket)
	if err != nil {
		return counters{}, false
	}
	for data = data[n:]; len(data) >= unix.SizeofRtAttr; {
		length := int(binary.NativeEndian.Uint16(data))
		if length < unix.SizeofRtAttr || length > len(data) {
			break
		}
		if binary.NativeEndian.Uint16(data[2:]) == diagInfo {
			var info unix.TCPInfo
			raw := (*[unix.SizeofTCPInfo]byte)(unsafe.Pointer(&info))
			copy(raw[:], data[unix.SizeofRtAttr:length]) // an older kernel has fewer fields
			return counters{acked: info.Bytes_acked, queued: uint64(socket.WriteQueue), received: info.Bytes_received, packets: info.Delivered}, true
		}
		aligned := (length + unix.RTA_ALIGNTO - 1) &^ (unix.RTA_ALIGNTO - 1)
		data = data[min(aligned, len(data)):]
	}
	return counters{}, false
}
