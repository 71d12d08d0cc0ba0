//go:build !linux

package proc

import "os/exec"

// KillWithParent does nothing, because this system lacks the feature. If the program that started
// the processes is killed, they keep running.
func KillWithParent(*exec.Cmd) {}
