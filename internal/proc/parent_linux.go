package proc

import (
	"os/exec"
	"syscall"
)

// KillWithParent configures cmd to be killed when its parent dies. It also gives cmd its own
// process group, so that Ctrl-C reaches only the parent, which stops its children in order.
func KillWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
