// Command notices prints the licences of the third-party code in programs. Its input is the output
// of "go list -deps -json" for these programs. It fails if a library has no licence.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

func main() {
	if err := run(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "notices:", err)
		os.Exit(1)
	}
}

const preface = `Third-party software in the programs of metasrv

The programs contain the libraries below, without changes. Each library has its own licence.

Some libraries are under the Mozilla Public License 2.0 (MPL-2.0). Their source code is available
under that licence at the address below their name, and with "go mod download MODULE@VERSION".

The container image also has Mozilla's CA certificates, which are under MPL-2.0.
Source: https://sources.debian.org/src/ca-certificates/
`

var (
	licenceFile = regexp.MustCompile(`(?i)(^|\.)((un)?licen[cs]e|copying)\b`)
	noticeFile  = regexp.MustCompile(`(?i)^(notices?|patents|copyright)\b`)
	upperCase   = regexp.MustCompile(`[A-Z]`)
)

// goPackage and module have the fields of "go list".
type goPackage struct {
	Dir, ImportPath string
	Module          *module
	EmbedFiles      []string
}

type module struct {
	Path, Version, Dir string
	Main               bool
	Replace            *module
}

// library is a module, a script of the console, or Go itself.
type library struct{ name, source, dir string }

// libraries has the paths of the licences and notices of each library.
type libraries map[library][]string

func run(packages io.Reader, out io.Writer) error {
	all := libraries{}
	for decoder := json.NewDecoder(packages); decoder.More(); {
		var p goPackage
		if err := decoder.Decode(&p); err != nil {
			return err
		}
		if err := all.add(p); err != nil {
			return err
		}
	}
	return all.write(out)
}

func (all libraries) add(p goPackage) error {
	m := p.Module
	switch {
	case m == nil:
		root := filepath.Clean(strings.TrimSuffix(p.Dir, filepath.Join("src", p.ImportPath)))
		return all.addFolders(library{"Go's runtime and standard library, " + runtime.Version(), "https://go.dev/dl/", root}, p.Dir)
	case m.Main, m.Path == "github.com/metasrv/metasrv": // the controller's module requires the root
		all.addEmbedded(p)
		return nil
	case m.Replace != nil:
		m = m.Replace
	}
	escaped := strings.ToLower(upperCase.ReplaceAllString(m.Path+"/@v/"+m.Version, "!$0"))
	return all.addFolders(library{m.Path + "@" + m.Version, "https://proxy.golang.org/" + escaped + ".zip", m.Dir}, p.Dir)
}

// addFolders adds the files from a package's folder up to the root of its library. A package that
// was copied from another project has a licence of its own.
func (all libraries) addFolders(l library, dir string) error {
	files := all[l]
	for ; l.dir != "" && strings.HasPrefix(dir, l.dir); dir = filepath.Dir(dir) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			name := entry.Name()
			if !entry.IsDir() && filepath.Ext(name) != ".go" && (licenceFile.MatchString(name) || noticeFile.MatchString(name)) {
				files = append(files, filepath.Join(dir, name))
			}
		}
	}
	all[l] = files
	return nil
}

// addEmbedded adds the npm packages that p embeds. The files lib/NAME.* need a lib/NAME.LICENSE.
func (all libraries) addEmbedded(p goPackage) {
	for _, file := range p.EmbedFiles {
		dir := filepath.Join(p.Dir, filepath.Dir(file))
		if name, _, ok := strings.Cut(filepath.Base(file), "."); ok && filepath.Base(dir) == "lib" {
			l := library{name + ", in the console", "https://www.npmjs.com/package/" + strings.ToLower(name), dir}
			all[l] = []string{filepath.Join(dir, name+".LICENSE")}
		}
	}
}

func (all libraries) write(out io.Writer) error {
	text := []byte(preface)
	for _, l := range slices.SortedFunc(maps.Keys(all), func(a, b library) int { return strings.Compare(a.name, b.name) }) {
		files := slices.Compact(slices.Sorted(slices.Values(all[l])))
		if !slices.ContainsFunc(files, func(file string) bool { return licenceFile.MatchString(filepath.Base(file)) }) {
			return fmt.Errorf("%s has no licence in %q", l.name, l.dir)
		}
		text = fmt.Appendf(text, "\n%s\n%s\nSource: %s\n", strings.Repeat("=", 100), l.name, l.source)
		for _, file := range files {
			content, err := os.ReadFile(file)
			if err != nil {
				return fmt.Errorf("read the licence of %s: %w", l.name, err)
			}
			text = fmt.Appendf(text, "\n--- %s ---\n\n%s\n", file[len(l.dir)+1:], content)
		}
	}
	_, err := out.Write(text)
	return err
}
