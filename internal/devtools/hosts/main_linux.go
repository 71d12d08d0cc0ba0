package hosts

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// isolatedVariable is set in a process that Main has started.
const isolatedVariable = "HOSTS_ISOLATED"

// errNotIsolated is nil only in a process that Main has started. Otherwise it says why this process
// is in the network namespace of the machine.
var errNotIsolated = errors.New("TestMain doesn't call hosts.Main")

// Main runs the tests in a new process, and returns its exit code. That process has an empty
// network namespace, so no mistake in a test can reach the network of the machine. If the machine
// refuses the namespace, Main runs the tests in this process, where Network.Add returns ErrRefused.
// m is a *testing.M, or the work of a benchmark program.
func Main(m interface{ Run() int }) int {
	if os.Getenv(isolatedVariable) != "" {
		errNotIsolated = nil
		return m.Run()
	}
	// Pdeathsig fires when the starting thread exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd, err := startIsolated(&syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET})
	if err != nil {
		cmd, err = startIsolated(&syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
		})
	}
	if err != nil {
		errNotIsolated = fmt.Errorf("%w: %w", ErrRefused, err)
		return m.Run()
	}
	_ = cmd.Wait() // the exit code has the result
	return cmd.ProcessState.ExitCode()
}

// startIsolated starts this program again in new namespaces.
func startIsolated(namespaces *syscall.SysProcAttr) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, os.Args[1:]...)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), namesProxy), isolatedVariable+"=1")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = namespaces
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return cmd, cmd.Start()
}

// namesProxy reports whether a variable sets an HTTP proxy, which no host could reach.
func namesProxy(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return strings.EqualFold(name, "http_proxy") || strings.EqualFold(name, "https_proxy")
}
