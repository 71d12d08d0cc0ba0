package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
	"golang.org/x/mod/sumdb/dirhash"
	"golang.org/x/mod/zip"
)

const (
	// modulePath is the path of the main module.
	modulePath = "github.com/metasrv/metasrv"
	// exampleDir is the folder of the example database's module.
	exampleDir = "examples/tsdb"
)

// commitExampleVersionPin creates a commit on top of parent that makes the example module require
// the given metasrv version. It returns the commit id, and changes no branch.
func (r repository) commitExampleVersionPin(ctx context.Context, parent, version string) (string, error) {
	tmp, err := os.MkdirTemp("", "metasrv-release-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	files := filepath.Join(tmp, "files")
	r, err = r.checkout(ctx, parent, files)
	if err != nil {
		return "", err
	}
	if err := pinExampleToRelease(files, version); err != nil {
		return "", err
	}
	for _, name := range []string{exampleDir + "/go.mod", exampleDir + "/go.sum"} {
		blob, err := r.git(ctx, "hash-object", "-w", filepath.Join(files, name))
		if err != nil {
			return "", err
		}
		if _, err := r.git(ctx, "update-index", "--cacheinfo", "100644,"+blob+","+name); err != nil {
			return "", err
		}
	}
	tree, err := r.git(ctx, "write-tree")
	if err != nil {
		return "", err
	}
	return r.git(ctx, "commit-tree", "-p", parent, "-m", "Require metasrv "+version+" in the example", tree)
}

// pinExampleToRelease edits the example's go.mod and go.sum in a checkout. It drops the replace
// directive, and requires the given metasrv version.
func pinExampleToRelease(files, version string) error {
	mod, sum := filepath.Join(files, exampleDir, "go.mod"), filepath.Join(files, exampleDir, "go.sum")
	text, err := os.ReadFile(mod)
	if err != nil {
		return err
	}
	f, err := modfile.Parse(mod, text, nil)
	if err != nil {
		return err
	}
	if err := f.DropReplace(modulePath, ""); err != nil {
		return err
	}
	if err := f.AddRequire(modulePath, version); err != nil {
		return err
	}
	f.Cleanup()
	if len(f.Replace)+len(f.Exclude) > 0 {
		return fmt.Errorf("%s/go.mod replaces or excludes other modules than metasrv, which go install refuses", exampleDir)
	}
	if text, err = f.Format(); err != nil {
		return err
	}
	if err := os.WriteFile(mod, text, 0o600); err != nil {
		return err
	}
	hashes, err := goSumLines(files, version)
	if err != nil {
		return err
	}
	if text, err = os.ReadFile(sum); err != nil {
		return err
	}
	return os.WriteFile(sum, insertGoSumLines(string(text), hashes), 0o600)
}

// goSumLines computes the go.sum lines for the checked-out metasrv module at the given version.
func goSumLines(files, version string) ([]string, error) {
	packed := files + ".zip"
	if err := writeModuleZip(modulePath, version, files, packed); err != nil {
		return nil, err
	}
	ofZip, err := dirhash.HashZip(packed, dirhash.Hash1)
	if err != nil {
		return nil, err
	}
	ofMod, err := dirhash.Hash1([]string{"go.mod"}, func(string) (io.ReadCloser, error) { return os.Open(filepath.Join(files, "go.mod")) })
	return []string{modulePath + " " + version + " " + ofZip, modulePath + " " + version + "/go.mod " + ofMod}, err
}

// insertGoSumLines inserts the hash lines into the given go.sum content, keeping it sorted.
func insertGoSumLines(sum string, hashes []string) []byte {
	lines := strings.SplitAfter(sum, "\n")
	at := slices.IndexFunc(lines, func(line string) bool { return line == "" || line > modulePath })
	return []byte(strings.Join(slices.Insert(lines, at, strings.Join(hashes, "\n")+"\n"), ""))
}

// writeModuleZip writes the module in folder as a zip file in the format of the Go module proxy.
func writeModuleZip(path, version, folder, to string) error {
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	if err := zip.CreateFromDir(f, module.Version{Path: path, Version: version}, folder); err != nil {
		_ = f.Close()
		return err
	}
	return f.Close()
}
