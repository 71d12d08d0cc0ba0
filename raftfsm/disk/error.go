package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"runtime/debug"
	"strings"
	"syscall"
)

// ErrDamaged is the error for a corrupted file.
var ErrDamaged = errors.New("damaged")

// ReplaceMemberAdvice is the advice for an operator when a member's data is unusable.
const ReplaceMemberAdvice = "replace this member: run metactl member remove for it, and add a new member with a new id and an empty data folder"

// Damaged returns an error that wraps ErrDamaged for the file at path. Its message includes advice
// for the operator.
func Damaged(path, format string, args ...any) error {
	return fmt.Errorf("%s is %w: %s. The other members have its data, so %s. Keep the old data folder until the new member votes",
		path, ErrDamaged, fmt.Sprintf(format, args...), ReplaceMemberAdvice)
}

// RecoverAsDamaged runs call, which reads the memory-mapped file at path, and converts a panic into
// ErrDamaged. bbolt panics on corrupted data, and the runtime panics if a mapped page can't be
// read.
func RecoverAsDamaged(path string, call func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = Damaged(path, "%v", p)
		}
	}()
	return call()
}

// IsFull reports whether err means that a write failed for lack of space and can safely be retried.
// A failed sync never qualifies, because it leaves the file's content unknown.
//
// bbolt returns a PathError for a failed write, plain text for a failed resize, and the bare errno
// for a failed fdatasync.
func IsFull(err error) bool {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Op != "sync" && NoSpace(pathErr.Err)
	}
	const growing = "file resize error: "
	return err != nil && strings.Contains(err.Error(), growing) && HasNoSpaceMessage(err)
}

// HasNoSpaceMessage is like NoSpace, but searches the error message, so it also matches errors that
// were formatted without wrapping.
func HasNoSpaceMessage(err error) bool {
	return err != nil && (strings.Contains(err.Error(), syscall.ENOSPC.Error()) || strings.Contains(err.Error(), syscall.EDQUOT.Error()))
}

// NoSpace reports whether err is ENOSPC (disk full) or EDQUOT (quota exceeded).
func NoSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }
