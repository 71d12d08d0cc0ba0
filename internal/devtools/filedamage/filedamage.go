// Package filedamage draws damages for all files that it finds in a data folder. So a test covers
// a new kind of file without a change.
package filedamage

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

const (
	sectorBytes = 512
	// maxFileBytes keeps the reserve of a datanode out of the copies.
	maxFileBytes = 4 << 20
)

var numbers = regexp.MustCompile(`[0-9][0-9a-f]*`)

// Folder has the content of files, by their relative paths.
type Folder map[string][]byte

// Read returns the files below dir. It fails the test for a large file, unless ignored names it.
func Read(t testing.TB, dir string, ignored ...string) Folder {
	t.Helper()
	f := Folder{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || slices.Contains(ignored, path) {
			return err
		}
		f[path], err = os.ReadFile(filepath.Join(dir, path))
		if len(f[path]) > maxFileBytes {
			return fmt.Errorf("%s is too large to be copied for each damage", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// Write replaces the folder dir by f.
func (f Folder) Write(t testing.TB, dir string) {
	t.Helper()
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	for path, data := range f {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// Kinds returns the sorted paths of f by their kind. That is the path with N for each number.
func (f Folder) Kinds() map[string][]string {
	kinds := map[string][]string{}
	for _, path := range slices.Sorted(maps.Keys(f)) {
		kind := numbers.ReplaceAllString(path, "N")
		kinds[kind] = append(kinds[kind], path)
	}
	return kinds
}

// Damage is a folder in which one file has changed, or is missing.
type Damage struct {
	Folder
	Path string
	// Change describes the damage.
	Change string
}

func (d Damage) String() string { return d.Path + " " + d.Change }

// Damages returns damages of each kind of file. A file is deleted, emptied, or replaced by another
// one of its kind. In each round, it also gets three flipped bits, a zeroed sector and a
// truncation, each as a damage of its own.
func (f Folder) Damages(seed uint64, rounds int) (damages []Damage) {
	random := rand.New(rand.NewPCG(seed, 0))
	kinds := f.Kinds()
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		paths := kinds[kind]
		deleted := Damage{Folder: maps.Clone(f), Path: paths[0], Change: "is deleted"}
		delete(deleted.Folder, paths[0])
		damages = append(damages, deleted, f.with(paths[0], nil, "is empty"))
		if len(paths) > 1 {
			damages = append(damages, f.with(paths[0], f[paths[1]], "is a copy of "+paths[1]))
		}
		for round := range rounds {
			damages = append(damages, f.drawRound(random, paths[round%len(paths)])...)
		}
	}
	return damages
}

func (f Folder) drawRound(random *rand.Rand, path string) (damages []Damage) {
	// Files have much unused space, so the offsets are those of bytes that are not zero.
	var offsets []int
	for at, b := range f[path] {
		if b != 0 {
			offsets = append(offsets, at)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	draw := func() int { return offsets[random.IntN(len(offsets))] }
	for range 3 {
		at := draw()
		bit := random.IntN(8)
		flipped := bytes.Clone(f[path])
		flipped[at] ^= 1 << bit
		damages = append(damages, f.with(path, flipped, fmt.Sprintf("has bit %d of byte %d flipped", bit, at)))
	}
	sector := draw() / sectorBytes * sectorBytes
	zeroed := bytes.Clone(f[path])
	clear(zeroed[sector:min(sector+sectorBytes, len(zeroed))])
	end := draw()
	return append(damages, f.with(path, zeroed, fmt.Sprint("has zeros from byte ", sector)), f.with(path, f[path][:end], fmt.Sprint("ends at byte ", end)))
}

func (f Folder) with(path string, data []byte, change string) Damage {
	d := Damage{Folder: maps.Clone(f), Path: path, Change: change}
	d.Folder[path] = data
	return d
}
