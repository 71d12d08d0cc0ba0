package hosts

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// congestionControl is the default of Linux. A route sets it, so that tests behave alike on
// machines with another default.
const congestionControl = "cubic"

// configure starts the devices in the namespace of the thread, and routes subnet to the tun device.
func configure(ip netip.Addr) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	up := func(r *unix.Ifreq) { r.SetUint16(unix.IFF_UP) }
	err = errors.Join(
		ioctl(fd, "lo", unix.SIOCSIFFLAGS, up),
		ioctl(fd, deviceName, unix.SIOCSIFADDR, func(r *unix.Ifreq) { _ = r.SetInet4Addr(ip.AsSlice()) }), // ip has four bytes
		ioctl(fd, deviceName, unix.SIOCSIFFLAGS, up),
	)
	if err != nil {
		return err
	}
	// Some kernels allow only the machine's root to change the queue. The default has 500 packets.
	_ = ioctl(fd, deviceName, unix.SIOCSIFTXQLEN, func(r *unix.Ifreq) { r.SetUint32(maxInFlight) })
	if err := addRoute(); err != nil {
		return fmt.Errorf("add the route to %s: %w", subnet, err)
	}
	return nil
}

// ioctl sends a request for a device. set fills in its argument.
func ioctl(fd int, device string, request uint, set func(*unix.Ifreq)) error {
	r, err := unix.NewIfreq(device)
	if err != nil {
		return err
	}
	set(r)
	if err := unix.IoctlIfreq(fd, request, r); err != nil {
		return fmt.Errorf("ioctl %#x of device %s: %w", request, device, err)
	}
	return nil
}

// addRoute does what "ip route add SUBNET dev wire congctl cubic" does. See rtnetlink(7).
func addRoute() error {
	device, err := net.InterfaceByName(deviceName)
	if err != nil {
		return err
	}
	route := unix.RtMsg{
		Family: unix.AF_INET, Dst_len: uint8(subnet.Bits()), Table: unix.RT_TABLE_MAIN,
		Protocol: unix.RTPROT_BOOT, Scope: unix.RT_SCOPE_LINK, Type: unix.RTN_UNICAST,
	}
	body := slices.Concat(
		encode(route),
		attribute(unix.RTA_DST, subnet.Addr().AsSlice()),
		attribute(unix.RTA_OIF, encode(uint32(device.Index))),
		attribute(unix.RTA_METRICS, attribute(unix.RTAX_CC_ALGO, []byte(congestionControl))),
	)
	header := unix.NlMsghdr{
		Len: uint32(unix.SizeofNlMsghdr + len(body)), Type: unix.RTM_NEWROUTE, Flags: unix.NLM_F_REQUEST | unix.NLM_F_CREATE | unix.NLM_F_ACK,
	}
	return callNetlink(append(encode(header), body...))
}

// attribute returns a netlink attribute with its padding.
func attribute(kind uint16, value []byte) []byte {
	header := unix.RtAttr{Len: uint16(unix.SizeofRtAttr + len(value)), Type: kind}
	padding := make([]byte, -len(value)&(unix.RTA_ALIGNTO-1))
	return slices.Concat(encode(header), value, padding)
}

func encode[T unix.NlMsghdr | unix.RtMsg | unix.RtAttr | uint32](value T) []byte {
	data, _ := binary.Append(nil, binary.NativeEndian, value) // each T has a fixed size
	return data
}

// callNetlink sends a message to the kernel, and returns the error in its acknowledgement.
func callNetlink(message []byte) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.Sendto(fd, message, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	reply := make([]byte, unix.SizeofNlMsghdr+unix.SizeofNlMsgerr)
	if _, err := unix.Read(fd, reply); err != nil {
		return err
	}
	if code := int32(binary.NativeEndian.Uint32(reply[unix.SizeofNlMsghdr:])); code != 0 {
		return unix.Errno(-code)
	}
	return nil
}
