// Package dirsize measures folders.
package dirsize

import (
	"io/fs"
	"path/filepath"
)

// Of returns the bytes of the files below dir.
func Of(dir string) (bytes uint64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error { // files may vanish
		if err == nil && !info.IsDir() {
			bytes += uint64(info.Size())
		}
		return nil
	})
	return bytes
}
