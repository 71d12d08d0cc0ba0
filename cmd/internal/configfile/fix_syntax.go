package configfile

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/pelletier/go-toml/v2"
)

// maxFaults is the largest number of faults in the syntax that are reported. A file with more is
// probably in another format.
const maxFaults = 20

// assignment is a line with a value. People leave out the quotes, or copy other quotes from a web
// page. They also write a colon instead of the equals sign.
var assignment = regexp.MustCompile(`^\s*(?:--)?([\w-]+)\s*[=:]\s*(.*?)\s*$`)

// groupedNumber matches a number with thousands separators.
var groupedNumber = regexp.MustCompile(`^\d{1,3}(,\d{3})+$`)

// quotedWithSuffix is a text in quotes with something after it, such as a comment of another
// language.
var quotedWithSuffix = regexp.MustCompile(`^("[^"]*"|'[^']*')\s*[^\s"'].*$`)

// section is the header of a section.
var section = regexp.MustCompile(`^\s*(\[\[?[\w.\- ]+\]\]?)\s*(?:#.*)?$`)

// fixSyntax returns the text without the faults in its syntax, and an error for each of them. So
// the rest of a file can be checked, too. A value without quotes gets them, and other wrong lines
// become empty.
func (f *File) fixSyntax(text []byte) (fixed []byte, errs []error) {
	lines := bytes.Split(text, []byte("\n"))
	for i, line := range lines {
		if header := section.FindSubmatch(line); header != nil {
			errs = append(errs, f.fault(i+1, fmt.Errorf("this file has no sections; remove the line %s", header[1])))
			lines[i] = nil
		}
	}
	for {
		fixed = bytes.Join(lines, []byte("\n"))
		wrong, ok := errors.AsType[*toml.DecodeError](toml.Unmarshal(fixed, new(map[string]any)))
		if !ok {
			return fixed, errs
		}
		number, _ := wrong.Position()
		number = min(number, len(lines))
		line := string(lines[number-1])
		message := strings.TrimPrefix(wrong.Error(), "toml: ")
		// Only the error for a duplicate line has a key. Any other error in a valid line began on
		// an earlier line, and the rest can't be read.
		unclosed := len(wrong.Key()) == 0 && isValid(line)
		corrected := ""
		if unclosed {
			message += "; is a quote or a bracket above this line not closed?"
		} else if first := lineOfKey(lines[:number-1], wrong.Key()); first > 0 {
			message = fmt.Sprintf("%s is already set in line %d", strings.Join(wrong.Key(), "."), first)
		} else if text, hint := suggestLine(line); hint != "" {
			corrected, message = text, hint
		}
		errs = append(errs, f.fault(number, errors.New(message)))
		if unclosed || len(errs) >= maxFaults {
			return fixed, errs
		}
		lines[number-1] = []byte(corrected)
	}
}

// sectionAt returns the name of the section that a line is in, or "".
func sectionAt(text []byte, line int) (name string) {
	for number, l := range bytes.Split(text, []byte("\n")) {
		if number+1 >= line {
			break
		}
		if header := section.FindSubmatch(l); header != nil {
			name = strings.Trim(string(header[1]), "[] ")
		}
	}
	return name
}

// lineOfKey returns the number of the line that sets a key, or 0.
func lineOfKey(lines [][]byte, key toml.Key) int {
	for i, line := range lines {
		if found := assignment.FindSubmatch(line); found != nil && len(key) == 1 && string(found[1]) == key[0] {
			return i + 1
		}
	}
	return 0
}

func isValid(line string) bool { return toml.Unmarshal([]byte(line), new(map[string]any)) == nil }

// suggestLine returns a wrong line as it was probably meant, and how to correct it. It returns ""
// if it doesn't know. The hint never has the value, because that could be a secret.
func suggestLine(line string) (corrected, hint string) {
	if isValid(line) {
		return "", ""
	}
	ordinary := strings.Map(func(r rune) rune {
		switch {
		case unicode.Is(unicode.Cf, r):
			return -1
		case unicode.IsSpace(r):
			return ' '
		}
		return r
	}, line)
	if isValid(ordinary) {
		return ordinary, "the line has an invisible character that is no ordinary space; type the line again"
	}
	found := assignment.FindStringSubmatch(ordinary)
	if found == nil {
		return "", "this is no setting; write NAME = VALUE, with text in quotes"
	}
	name, value := found[1], found[2]
	switch strings.ToLower(value) {
	case "true", "yes", "on":
		return name + " = true", fmt.Sprintf("write %s = true", name)
	case "false", "no", "off":
		return name + " = false", fmt.Sprintf("write %s = false", name)
	}
	value, _, _ = strings.Cut(value, " #")
	if groupedNumber.MatchString(value) {
		return name + " = " + strings.ReplaceAll(value, ",", ""), "write the number without commas"
	}
	if text := quotedWithSuffix.FindStringSubmatch(value); text != nil && isValid(name+" = "+text[1]) {
		return name + " = " + text[1], "there is more after the value; a comment begins with #"
	}
	value = strings.Trim(value, " ;,“”„‟‘’'\"")
	if quoted := name + " = " + strconv.Quote(value); value != "" && !strings.ContainsAny(value, `[]{}"\`) && isValid(quoted) {
		return quoted, fmt.Sprintf(`write the value in quotes: %s = "…"`, name)
	}
	return "", ""
}
