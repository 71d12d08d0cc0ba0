package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// slowDisk can delay the syncs of one process. The kernel notifies this process before each sync
// (seccomp user notification), and waits for the response. That needs no privileges.
type slowDisk struct {
	// seed decides how long the slow syncs take.
	seed uint64
	// slow says that each sync takes from minSync to maxSync.
	slow atomic.Bool
	// delayed is the number of syncs that were slow.
	delayed atomic.Int64
	// unavailable says that the kernel doesn't support this, so no sync is slow.
	unavailable atomic.Bool
}

const (
	minSync = 100 * time.Millisecond
	maxSync = 2 * time.Second

	// filterVar is an environment variable. If it is set, this test binary installs the filter, and
	// then becomes the program that its arguments name.
	filterVar = "METASRV_E2E_FILTER"
	// filterSocket is the file descriptor through which the new process sends the descriptor for
	// notifications.
	filterSocket = 3
)

// addSlowDisks gives each member a disk that can be made slow. Call it before the members start.
func (c *cluster) addSlowDisks(random *rand.Rand) {
	for _, m := range c.members {
		m.disk = &slowDisk{seed: random.Uint64()}
	}
}

// start starts a command whose syncs can be delayed.
func (d *slowDisk) start(t *testing.T, cmd *exec.Cmd) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	near, far := os.NewFile(uintptr(pair[0]), "near"), os.NewFile(uintptr(pair[1]), "far")
	defer func() { _ = near.Close() }()
	cmd.Args = append([]string{self, cmd.Path}, cmd.Args[1:]...)
	cmd.Path = self
	cmd.Env = append(os.Environ(), filterVar+"=1")
	cmd.ExtraFiles = []*os.File{far}
	if err := errors.Join(cmd.Start(), far.Close()); err != nil {
		return err
	}
	conn, err := net.FileConn(near)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetReadDeadline(time.Now().Add(waitLimit))
	questions, err := receiveDescriptor(conn.(*net.UnixConn))
	if err != nil {
		if !d.unavailable.Swap(true) {
			t.Logf("no disk can be slow here: %v", err)
		}
		return nil // the process runs, its disk is as fast as it can
	}
	go d.serve(questions) // ends with the process
	return nil
}

// receiveDescriptor returns the file descriptor in a message, or the error that the message
// contains.
func receiveDescriptor(conn *net.UnixConn) (int, error) {
	text, rights := make([]byte, 256), make([]byte, unix.CmsgSpace(4))
	n, rn, _, _, err := conn.ReadMsgUnix(text, rights)
	if err != nil {
		return 0, err
	}
	messages, err := unix.ParseSocketControlMessage(rights[:rn])
	if err != nil || len(messages) == 0 {
		return 0, errors.New(string(text[:n]))
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return 0, err
	}
	return fds[0], nil
}

// These are the kernel's struct seccomp_notif, which has 80 bytes and begins with the id, and
// struct seccomp_notif_resp.
type (
	question [10]uint64
	reply    struct {
		id    uint64
		value int64
		err   int32
		flags uint32
	}
)

// continueSyscall tells the kernel to execute the system call (SECCOMP_USER_NOTIF_FLAG_CONTINUE).
const continueSyscall = 1

// serve handles the kernel's notifications about syncs. Each sync continues at once, or after a
// delay while the disk is slow.
func (d *slowDisk) serve(questions int) {
	defer func() { _ = unix.Close(questions) }()
	for {
		ready := []unix.PollFd{{Fd: int32(questions), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); err != nil && !errors.Is(err, unix.EINTR) {
			return
		}
		if ready[0].Revents&(unix.POLLHUP|unix.POLLERR|unix.POLLNVAL) != 0 {
			return // the process has ended
		}
		var q question
		if control(questions, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&q)) != 0 {
			continue // the process was killed
		}
		if !d.slow.Load() {
			control(questions, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&reply{id: q[0], flags: continueSyscall}))
			continue
		}
		random := rand.New(rand.NewPCG(d.seed, uint64(d.delayed.Add(1))))
		wait := minSync + time.Duration(random.Int64N(int64(maxSync-minSync)))
		own, err := unix.Dup(questions)
		if err != nil {
			return
		}
		time.AfterFunc(wait, func() {
			control(own, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&reply{id: q[0], flags: continueSyscall}))
			_ = unix.Close(own)
		})
	}
}

func control(fd int, request uintptr, argument unsafe.Pointer) syscall.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument))
	return errno
}

// execFiltered installs the filter, sends the descriptor for notifications, and becomes the
// program.
func execFiltered() error {
	runtime.LockOSThread() // the filter belongs to this thread, and to the program that the thread becomes
	fd, err := installFilter()
	if err == nil {
		err = unix.Sendmsg(filterSocket, []byte("here"), unix.UnixRights(fd), nil, 0)
	} else {
		err = unix.Sendmsg(filterSocket, []byte(err.Error()), nil, nil, 0)
	}
	if err != nil {
		return err
	}
	unix.CloseOnExec(filterSocket)
	if err := os.Unsetenv(filterVar); err != nil {
		return err
	}
	return syscall.Exec(os.Args[1], os.Args[1:], os.Environ())
}

// installFilter makes the kernel send a notification before each sync of this thread.
func installFilter() (int, error) {
	const systemCall = 0 // the position of the system call's number in struct seccomp_data
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: systemCall},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FSYNC, Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FDATASYNC, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("give up rights: %w", err)
	}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("install a seccomp filter: %w", errno)
	}
	return int(fd), nil
}
