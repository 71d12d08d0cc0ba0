package metasrv_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	codeBlock  = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	inlineCode = regexp.MustCompile("`[^`]*`")
	link       = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading    = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	notInSlugs = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)

	testFunc = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	testName = regexp.MustCompile("`(Test\\w+)`")
	filePath = regexp.MustCompile("`([\\w.-]+(?:/[\\w.-]+)+|\\w+\\.go)`")
	// inFile is a file with the name of something that it declares: `scheduler/place.go` `Place`.
	inFile = regexp.MustCompile("`([\\w./-]+\\.go)`\\s+`(\\w+)`")
	// codeOf has the packages of a rule.
	codeOf      = regexp.MustCompile(`(?m)^Code: ([^.]+)\.`)
	packageName = regexp.MustCompile("`([a-z][\\w/]*)`")

	// guaranteeTable has the first heading of a table, and its rows.
	guaranteeTable = regexp.MustCompile(`(?m)^\| (guarantee|a restore loses) \|.*\n.*\n((?:\|.*\n)+)`)
	// hexWord skips suffixes of names, as in the member id m1-5f3a09c2.
	hexWord = regexp.MustCompile(`(?:^|[^\w-])([0-9a-f]{7,40})\b`)
)

// Relative links in all documents lead to a file, and to a heading if they name one.
func TestLinksInDocuments(t *testing.T) {
	for _, document := range files(t, ".md") {
		text := inlineCode.ReplaceAllString(codeBlock.ReplaceAllString(read(t, document), ""), "")
		for _, found := range link.FindAllStringSubmatch(text, -1) {
			file, anchor, _ := strings.Cut(found[1], "#")
			if strings.Contains(file, "://") {
				continue
			}
			target := document
			if file != "" {
				target = path.Join(path.Dir(document), file)
			}
			if !exists(target) || anchor != "" && !hasHeading(read(t, target), anchor) {
				t.Errorf("%s: the link to %s leads nowhere", document, found[1])
			}
		}
	}
}

// The tests that any document names exist.
func TestTestsInDocuments(t *testing.T) {
	tests := map[string]bool{}
	for _, file := range files(t, "_test.go") {
		for _, found := range testFunc.FindAllStringSubmatch(read(t, file), -1) {
			tests[found[1]] = true
		}
	}
	for _, document := range files(t, ".md") {
		text := codeBlock.ReplaceAllString(read(t, document), "")
		for _, found := range testName.FindAllStringSubmatch(text, -1) {
			if !tests[found[1]] {
				t.Errorf("%s: there is no test %s", document, found[1])
			}
		}
	}
}

// Each row of a table of guarantees names a test. A loss may say instead that it has none.
func TestGuaranteesNameTheirTests(t *testing.T) {
	tables := guaranteeTable.FindAllStringSubmatch(read(t, "docs/guarantees.md"), -1)
	if len(tables) == 0 {
		t.Fatal("docs/guarantees.md has no table of guarantees")
	}
	for _, table := range tables {
		for row := range strings.Lines(table[2]) {
			untestedLoss := table[1] != "guarantee" && strings.Contains(row, "| none")
			if !testName.MatchString(row) && !untestedLoss {
				t.Errorf("docs/guarantees.md names no test in %s", row)
			}
		}
	}
}

// The files and packages that these documents name exist.
func TestNamesInDocuments(t *testing.T) {
	for _, document := range []string{"ARCHITECTURE.md", "docs/correctness.md"} {
		text := codeBlock.ReplaceAllString(read(t, document), "")
		for _, found := range filePath.FindAllStringSubmatch(text, -1) {
			if !exists(found[1]) {
				t.Errorf("%s: there is no %s", document, found[1])
			}
		}
		for _, found := range inFile.FindAllStringSubmatch(text, -1) {
			declared := regexp.MustCompile(`(?m)^(func (\([^)]*\) )?|type )` + found[2] + `\b`)
			if exists(found[1]) && !declared.MatchString(read(t, found[1])) {
				t.Errorf("%s: %s has no %s", document, found[1], found[2])
			}
		}
		for _, name := range packages(text) {
			if !exists(name) {
				t.Errorf("%s: there is no package %s", document, name)
			}
		}
	}
}

// Documents name releases by their numbers, which docs/releases.md maps to commits.
func TestNoCommitHashesInDocuments(t *testing.T) {
	for _, document := range files(t, ".md") {
		if document == "docs/releases.md" {
			continue
		}
		for _, found := range hexWord.FindAllStringSubmatch(read(t, document), -1) {
			if word := found[1]; strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789") {
				t.Errorf("%s: %s looks like a commit hash: name a release of docs/releases.md", document, word)
			}
		}
	}
}

// docs/client.md has the whole program that client/example_table_test.go compiles.
func TestProgramInGuide(t *testing.T) {
	example := read(t, "client/example_table_test.go")
	_, body, found := strings.Cut(example, "\nfunc createTable(")
	if !found || !strings.Contains(read(t, "docs/client.md"), "\nfunc createTable("+body+"```") {
		t.Error("docs/client.md doesn't have createTable as it is in client/example_table_test.go")
	}
}

// Members log the messages that docs/on-call.md explains.
func TestLogMessagesInDocuments(t *testing.T) {
	_, messages, _ := strings.Cut(read(t, "docs/on-call.md"), "\n## Log messages\n")
	messages, _, _ = strings.Cut(messages, "\n## ")
	var code strings.Builder
	for _, file := range files(t, ".go") {
		if !strings.HasSuffix(file, "_test.go") {
			code.WriteString(read(t, file))
		}
	}
	rows := 0
	for line := range strings.Lines(messages) {
		cells := strings.Split(line, "|")
		if len(cells) < 2 {
			continue
		}
		for _, found := range inlineCode.FindAllString(cells[1], -1) {
			rows++
			if message := strings.TrimSuffix(strings.Trim(found, "`"), " …"); !strings.Contains(code.String(), `"`+message) {
				t.Errorf("docs/on-call.md: nobody logs %q", message)
			}
		}
	}
	if rows == 0 {
		t.Error("docs/on-call.md has no table of log messages")
	}
}

// packages returns the names in table columns with the heading "package", and after "Code:".
func packages(text string) (names []string) {
	add := func(s string) {
		for _, found := range packageName.FindAllStringSubmatch(s, -1) {
			names = append(names, found[1])
		}
	}
	for _, found := range codeOf.FindAllStringSubmatch(text, -1) {
		add(found[1])
	}
	column := -1
	for line := range strings.Lines(text) {
		cells := strings.Split(line, "|")
		if len(cells) == 1 {
			column = -1
		}
		for i, cell := range cells {
			if strings.TrimSpace(cell) == "package" {
				column = i
			}
		}
		if column >= 0 && column < len(cells) {
			add(cells[column])
		}
	}
	return names
}

// hasHeading reports whether a document has the heading that an anchor names.
func hasHeading(text, anchor string) bool {
	for _, found := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		slug := notInSlugs.ReplaceAllString(strings.ToLower(found[1]), "")
		if strings.ReplaceAll(slug, " ", "-") == anchor {
			return true
		}
	}
	return false
}

// files returns the files of the repository whose names end with suffix.
func files(t *testing.T, suffix string) (found []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS("."), ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && file != "." && strings.HasPrefix(entry.Name(), "."):
			return fs.SkipDir
		case !entry.IsDir() && strings.HasSuffix(file, suffix):
			found = append(found, file)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func read(t *testing.T, file string) string {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}
