// Package fsync makes the changes of a folder durable.
package fsync

import (
	"errors"
	"os"
)

// Dir makes the creations, renames and deletions in a folder durable.
func Dir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
