// Command broken writes the faults that make broken plants in members and datanodes. Run it in the
// root of the repository:
//
//	go run ./internal/devtools/broken FOLDER
//
// Each fault becomes a file for go build -overlay, such as FOLDER/members/clock/overlay.json.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/metasrv/metasrv/internal/devtools/mutation"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "broken:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("name the folder for the overlays")
	}
	return errors.Join(
		writeOverlays(filepath.Join(args[0], "members"), memberFaults),
		writeOverlays(filepath.Join(args[0], "datanodes"), datanodeFaults),
	)
}

func writeOverlays(parent string, faults map[string][]mutation.Edit) error {
	for name, edits := range faults {
		dir := filepath.Join(parent, name)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		if _, err := mutation.WriteOverlay(dir, edits...); err != nil {
			return fmt.Errorf("fault %s: %w", name, err)
		}
	}
	return nil
}
