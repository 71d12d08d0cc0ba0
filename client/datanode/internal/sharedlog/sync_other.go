//go:build !linux

package sharedlog

import "os"

func syncData(file *os.File) error { return file.Sync() }
