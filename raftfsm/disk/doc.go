// Package disk watches the disk of a data folder for a member: how much space is free, whether
// calls return, and what a failed call means.
//
//   - Space measures the free space, and says which writes it allows.
//   - Watchdog stops the member if a call to the disk does not return.
//   - ErrDamaged marks files that hold something other than what the member wrote.
//
// The package knows no file formats, and it neither reads nor writes the member's files. It does
// not decide who leads: the other members' disks count for that too.
package disk
