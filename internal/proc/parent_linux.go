package proc

import (
	"os/exec"
	"syscall"
)

// KillWithParent makes the kernel kill the process when the program that started it is killed. It
// also puts the process into a process group of its own. So Ctrl-C at the terminal reaches only the
// program, which then stops the processes in order.
func KillWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
