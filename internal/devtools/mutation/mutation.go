// Package mutation plants faults in builds, without changing the source files.
package mutation

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// WriteOverlay writes a copy of file to dir, with mutated in the place of original. It returns the
// argument for the flag -overlay of the go command. original must occur exactly once.
func WriteOverlay(dir, file, original, mutated string) (overlay string, err error) {
	path, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	source, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(source), original); n != 1 {
		return "", fmt.Errorf("%q stands %d times in %s, want once: name it as the source has it now", original, n, path)
	}
	copied, overlay := filepath.Join(dir, "mutated.go"), filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]map[string]string{"Replace": {path: copied}})
	return overlay, errors.Join(err, os.WriteFile(overlay, text, 0o600), os.WriteFile(copied, []byte(strings.Replace(string(source), original, mutated, 1)), 0o600))
}
