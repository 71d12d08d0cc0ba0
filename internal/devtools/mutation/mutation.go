// Package mutation plants faults in builds, without changing the source files.
package mutation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// An Edit replaces the text Original, which must occur exactly once in File, with Mutated.
type Edit struct {
	File, Original, Mutated string
}

// WriteOverlay writes edited copies of source files to dir. It returns the path of dir's file
// overlay.json, which is the argument for the flag -overlay of the go command.
func WriteOverlay(dir string, edits ...Edit) (overlay string, err error) {
	dir, err = filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	copies := map[string]string{}
	for i, edit := range edits {
		path, err := filepath.Abs(edit.File)
		if err != nil {
			return "", err
		}
		source, err := os.ReadFile(cmp.Or(copies[path], path))
		if err != nil {
			return "", err
		}
		if n := strings.Count(string(source), edit.Original); n != 1 {
			return "", fmt.Errorf("%q stands %d times in %s, want once: name it as the source has it now", edit.Original, n, path)
		}
		// Without the suffix .go, the copies form no package if dir is inside a module.
		copies[path] = filepath.Join(dir, fmt.Sprintf("%d.mutated", i))
		mutated := strings.Replace(string(source), edit.Original, edit.Mutated, 1)
		if err := os.WriteFile(copies[path], []byte(mutated), 0o600); err != nil {
			return "", err
		}
	}
	overlay = filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]map[string]string{"Replace": copies})
	return overlay, errors.Join(err, os.WriteFile(overlay, text, 0o600))
}
