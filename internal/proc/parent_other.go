//go:build !linux

package proc

import "os/exec"

// KillWithParent is a no-op outside Linux, so children outlive a killed parent.
func KillWithParent(*exec.Cmd) {}
