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

// maxSyntaxErrors limits the number of reported syntax errors. A file with more errors is probably
// not TOML.
const maxSyntaxErrors = 20

// assignmentPattern loosely matches a "name = value" line. It tolerates common mistakes: missing or
// typographic quotes, and ":" for "=".
var assignmentPattern = regexp.MustCompile(`^\s*(?:--)?([\w-]+)\s*[=:]\s*(.*?)\s*$`)

// thousandsSeparatorPattern matches a number with thousands separators.
var thousandsSeparatorPattern = regexp.MustCompile(`^\d{1,3}(,\d{3})+$`)

// quotedWithSuffix matches a quoted string followed by extra text, such as a non-TOML comment.
var quotedWithSuffix = regexp.MustCompile(`^("[^"]*"|'[^']*')\s*[^\s"'].*$`)

// sectionPattern matches a TOML section header.
var sectionPattern = regexp.MustCompile(`^\s*(\[\[?[\w.\- ]+\]\]?)\s*(?:#.*)?$`)

// fixSyntax reports each syntax error in text, and returns a repaired copy so that validation can
// continue. It adds missing quotes, and blanks the lines that it can't repair.
func (f *File) fixSyntax(text []byte) (fixed []byte, errs []error) {
	lines := bytes.Split(text, []byte("\n"))
	for i, line := range lines {
		if header := sectionPattern.FindSubmatch(line); header != nil {
			errs = append(errs, f.errorAt(i+1, fmt.Errorf("this file has no sections; remove the line %s", header[1])))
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
		// If the reported line parses on its own, the real error is an unclosed quote or bracket
		// above it, and parsing can't continue. A duplicate key also parses on its own, but only
		// that error has a non-empty Key.
		unclosed := len(wrong.Key()) == 0 && isValidTOML(line)
		corrected := ""
		if unclosed {
			message += "; is a quote or a bracket above this line not closed?"
		} else if first := lineOfKey(lines[:number-1], wrong.Key()); first > 0 {
			message = fmt.Sprintf("%s is already set in line %d", strings.Join(wrong.Key(), "."), first)
		} else if text, hint := suggestLineFix(line); hint != "" {
			corrected, message = text, hint
		}
		errs = append(errs, f.errorAt(number, errors.New(message)))
		if unclosed || len(errs) >= maxSyntaxErrors {
			return fixed, errs
		}
		lines[number-1] = []byte(corrected)
	}
}

// sectionAt returns the name of the TOML section that contains the given line, or "".
func sectionAt(text []byte, line int) (name string) {
	for number, l := range bytes.Split(text, []byte("\n")) {
		if number+1 >= line {
			break
		}
		if header := sectionPattern.FindSubmatch(l); header != nil {
			name = strings.Trim(string(header[1]), "[] ")
		}
	}
	return name
}

// lineOfKey returns the number of the first line that sets key, or 0 if there is none.
func lineOfKey(lines [][]byte, key toml.Key) int {
	for i, line := range lines {
		if found := assignmentPattern.FindSubmatch(line); found != nil && len(key) == 1 && string(found[1]) == key[0] {
			return i + 1
		}
	}
	return 0
}

func isValidTOML(line string) bool { return toml.Unmarshal([]byte(line), new(map[string]any)) == nil }

// suggestLineFix guesses the corrected form of an invalid line, and returns a hint for the user.
// Either result may be "". The hint omits the value, which could be a secret.
func suggestLineFix(line string) (corrected, hint string) {
	if isValidTOML(line) {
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
	if isValidTOML(ordinary) {
		return ordinary, "the line has an invisible character that is no ordinary space; type the line again"
	}
	found := assignmentPattern.FindStringSubmatch(ordinary)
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
	if thousandsSeparatorPattern.MatchString(value) {
		return name + " = " + strings.ReplaceAll(value, ",", ""), "write the number without commas"
	}
	if text := quotedWithSuffix.FindStringSubmatch(value); text != nil && isValidTOML(name+" = "+text[1]) {
		return name + " = " + text[1], "there is more after the value; a comment begins with #"
	}
	value = strings.Trim(value, " ;,“”„‟‘’'\"")
	if quoted := name + " = " + strconv.Quote(value); value != "" && !strings.ContainsAny(value, `[]{}"\`) && isValidTOML(quoted) {
		return quoted, fmt.Sprintf(`write the value in quotes: %s = "…"`, name)
	}
	return "", ""
}
