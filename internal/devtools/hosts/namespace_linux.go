package hosts

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

const (
	deviceName = "wire"
	// threadNamespace is the network namespace of the thread that opens it.
	threadNamespace = "/proc/thread-self/ns/net"
)

// Do calls f on the host: the sockets and processes that f creates belong to the host. That doesn't
// hold for goroutines that f starts.
func (h *Host) Do(f func() error) error {
	return onThread(func() error {
		if err := enter(h.namespace); err != nil {
			return fmt.Errorf("enter host %s: %w", h.Name, err)
		}
		return f()
	})
}

// onThread calls f on a locked thread, and then returns the thread to its network namespace.
func onThread(f func() error) error {
	runtime.LockOSThread()
	home, err := os.Open(threadNamespace)
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer func() { _ = home.Close() }()
	err = f()
	if failure := enter(home); failure != nil {
		// The thread stays locked, so that no other goroutine runs in the wrong namespace.
		return errors.Join(err, fmt.Errorf("leave the namespace: %w", failure))
	}
	runtime.UnlockOSThread()
	return err
}

func enter(namespace *os.File) error { return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET) }

// create makes the namespace and the device of the host.
func (h *Host) create() error {
	if errNotIsolated != nil {
		return errNotIsolated
	}
	err := onThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace: %w", err)
		}
		if h.namespace, err = os.Open(threadNamespace); err != nil {
			return err
		}
		if h.device, err = openTun(); err != nil {
			return err
		}
		return configure(h.IP)
	})
	if err == nil {
		return nil
	}
	_ = h.device.Close() // a nil file only returns an error
	_ = h.namespace.Close()
	// ENOSPC is the limit on the number of namespaces.
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return err
}

// openTun creates a tun device in the namespace of the thread. Each read or write of the file is
// one IP packet.
func openTun() (*os.File, error) {
	const path = "/dev/net/tun"
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	err = ioctl(fd, deviceName, unix.TUNSETIFF, func(r *unix.Ifreq) { r.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI) })
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	// The runtime can poll the descriptor only after it has a device.
	return os.NewFile(uintptr(fd), path), nil
}
