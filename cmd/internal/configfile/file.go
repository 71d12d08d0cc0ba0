package configfile

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// File is a parsed configuration file.
type File struct {
	Path     string
	Settings []Setting
}

// Setting is one key-value pair of a configuration file.
type Setting struct {
	Name string
	Line int
	// Section is the enclosing TOML section, or "". The file format allows no sections, so the
	// field is only used in error messages.
	Section string
	// Values holds the value in command-line syntax: one element for a scalar, any number for a
	// list.
	Values []string
	IsList bool
}

// ParseError is an error in a configuration file. Its message explains how to fix the error.
type ParseError struct {
	Path string
	// Line is the line number, or 0 if the error applies to the whole file.
	Line    int
	Message string
	// Err is the underlying error. It may be nil.
	Err error
}

func (f *ParseError) Error() string {
	if f.Line == 0 {
		return f.Path + ": " + f.Message
	}
	return fmt.Sprintf("%s:%d: %s", f.Path, f.Line, f.Message)
}

func (f *ParseError) Unwrap() error { return f.Err }

// Read parses the configuration file at path, and joins all errors into one. Even on error, the
// returned File contains the settings that could be parsed.
func Read(path string) (*File, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return &File{Path: path}, err
	}
	return parse(path, content)
}

// Get returns the setting with the given name. f may be nil.
func (f *File) Get(name string) (Setting, bool) {
	if f != nil {
		for _, s := range f.Settings {
			if s.Name == name {
				return s, true
			}
		}
	}
	return Setting{}, false
}

func parse(path string, content []byte) (*File, error) {
	f := &File{Path: path}
	text, err := normalizeEncoding(content)
	if err != nil {
		fault, located := errors.AsType[*ParseError](err)
		if !located {
			fault = &ParseError{Message: err.Error()}
		}
		fault.Path = path
		return f, fault
	}
	fixed, errs := f.fixSyntax(text)
	var values map[string]any
	if err := toml.Unmarshal(fixed, &values); err != nil {
		return f, errors.Join(errs...) // errs already contains this error
	}
	for _, key := range keyPositions(fixed) {
		line, _ := key.Position()
		name := strings.Join(key.Key(), ".")
		s := Setting{Name: name, Line: line, Section: sectionAt(text, line)}
		if err := s.setFromTOML(values[name]); err != nil {
			errs = append(errs, f.errorAt(line, err))
			continue
		}
		f.Settings = append(f.Settings, s)
	}
	return f, errors.Join(errs...)
}

// keyPositions returns the position of each key in text. The TOML library reports positions only
// for unknown keys, so decode into an empty struct, which makes every key unknown.
func keyPositions(text []byte) []toml.DecodeError {
	var nothing struct{}
	err := toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(&nothing)
	if all, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		return all.Errors
	}
	return nil
}

func (f *File) errorAt(line int, err error) error {
	return &ParseError{Path: f.Path, Line: line, Message: err.Error(), Err: err}
}

// setFromTOML fills s.Values and s.IsList from a decoded TOML value.
func (s *Setting) setFromTOML(value any) error {
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}
	s.IsList = isList
	for _, v := range list {
		text, err := scalarToString(v)
		if err != nil {
			return fmt.Errorf("%s %w", s.Name, err)
		}
		s.Values = append(s.Values, text)
	}
	return nil
}

// scalarToString converts a decoded TOML scalar to command-line syntax.
func scalarToString(v any) (string, error) {
	switch v := v.(type) {
	case string:
		if strings.HasPrefix(v, "~/") || strings.Contains(v, "${") {
			return "", fmt.Errorf("is %q; nothing replaces ~ or ${…} in this file, so write the whole value", v)
		}
		return strings.TrimSpace(v), nil
	case bool:
		return strconv.FormatBool(v), nil
	case int64:
		return strconv.FormatInt(v, 10), nil
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64), nil
	case map[string]any, []any, nil: // a dotted key yields nil
		return "", errors.New(`can't have names or lists within it; a list of names is written as ["NAME=VALUE", "NAME=VALUE"]`)
	}
	return "", fmt.Errorf("has the value %v; put it in quotes", v)
}
