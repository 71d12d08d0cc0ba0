package failure

import (
	"context"
	"fmt"
	"strings"
)

// LocalError wraps an error that doesn't concern the cluster of --endpoints, such as an error of a
// backup store. metactl skips its usual endpoint diagnosis.
type LocalError struct{ Err error }

func (e *LocalError) Error() string { return e.Err.Error() }

func (e *LocalError) Unwrap() error { return e.Err }

// The exit codes of metactl.
const (
	ExitFailed = 1
	ExitUsage  = 2
	// ExitDegraded and ExitUnavailable are the exit codes of metactl status for an unhealthy
	// cluster.
	ExitDegraded    = 3
	ExitUnavailable = 4
	// ExitInterrupted is the conventional shell exit code after Ctrl-C (128 + SIGINT).
	ExitInterrupted = 130
)

// DeclinedError means that a change was not made, because the user did not confirm it, or
// has set a condition that doesn't hold.
type DeclinedError struct{ Msg string }

func (e *DeclinedError) Error() string { return e.Msg }

// PartialBundleError means that Ctrl-C interrupted a bundle, so some files are missing.
type PartialBundleError struct{ File string }

func (e *PartialBundleError) Error() string {
	return "interrupted: " + e.File + " has only what had arrived"
}

func (*PartialBundleError) Unwrap() error { return context.Canceled }

// HintedError is an error of metasrv with a hint that replaces the entry of errorHints.
type HintedError struct {
	Err  error
	Hint string
}

func (e HintedError) Error() string { return e.Err.Error() }

func (e HintedError) Unwrap() error { return e.Err }

// WaitAbortedError means that metactl stopped waiting for a procedure that is still running.
type WaitAbortedError struct {
	ID  uint64
	Err error
	// NeedsCaller is true if the procedure is rolled back without metactl.
	NeedsCaller bool
}

func (e *WaitAbortedError) Error() string {
	return fmt.Sprintf("procedure %d goes on: %v", e.ID, e.Err)
}

func (e *WaitAbortedError) Unwrap() error { return e.Err }

// UnhealthyError reports the cluster problems that "metactl status" or "metactl hash" found.
type UnhealthyError struct {
	Problems []string
	// Code is the exit code. 0 means ExitFailed.
	Code int
	// Shown is true if the terminal shows the problems already.
	Shown bool
}

func (e *UnhealthyError) Error() string { return strings.Join(e.Problems, "\n         ") }
