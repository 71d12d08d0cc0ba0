// Package disk monitors the disk of a member's data folder and classifies I/O errors.
//
//   - Space measures the free space and determines which writes are allowed.
//   - Watchdog stops the member if a disk operation hangs.
//   - ErrDamaged marks corrupted files.
//
// The package neither reads nor writes the member's files. Leadership decisions are left to the
// caller, because they also depend on the other members' disks.
package disk
