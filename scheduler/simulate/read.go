package simulate

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
)

// byteOrderMark is the UTF-8 BOM, which some Windows editors prepend to files.
const byteOrderMark = "\ufeff"

// Read parses and validates a scenario in JSON, which may be gzipped.
func Read(r io.Reader) (*Scenario, error) {
	s, err := decode(r)
	if err != nil {
		return nil, describeDecodeError(err)
	}
	return s, s.validate()
}

func decode(r io.Reader) (*Scenario, error) {
	content := bufio.NewReader(r)
	if magic, _ := content.Peek(2); string(magic) == "\x1f\x8b" {
		unpacked, err := gzip.NewReader(content)
		if err != nil {
			return nil, err
		}
		content = bufio.NewReader(unpacked)
	}
	if mark, _ := content.Peek(len(byteOrderMark)); string(mark) == byteOrderMark {
		_, _ = content.Discard(len(mark)) // can't fail after Peek
	}
	d := json.NewDecoder(content)
	d.DisallowUnknownFields()
	var s *Scenario
	if err := d.Decode(&s); err != nil {
		return nil, err
	}
	if s == nil {
		return nil, errors.New("it has null in place of a scenario")
	}
	switch _, err := d.Token(); {
	case err == nil:
		return nil, errors.New("something follows the scenario")
	case !errors.Is(err, io.EOF):
		return nil, err
	}
	return s, nil
}

// describeDecodeError rewords a decoding error for the author of the file.
func describeDecodeError(err error) error {
	syntax, isSyntax := errors.AsType[*json.SyntaxError](err)
	wrong, isType := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("it ends in the middle: is the file complete?")
	case errors.Is(err, io.EOF):
		return errors.New("it is empty")
	case isSyntax:
		return fmt.Errorf("it is not JSON at byte %d: %w", syntax.Offset, syntax)
	case isType && wrong.Field == "":
		return fmt.Errorf("it has a JSON %s in place of a scenario", wrong.Value)
	case isType:
		return fmt.Errorf("%s can't be a JSON %s; it must be %s", wrong.Field, wrong.Value, jsonTypeName(wrong.Type))
	}
	return errors.New(strings.TrimPrefix(err.Error(), "json: "))
}

// jsonTypeName describes the JSON type expected for t, for error messages.
func jsonTypeName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Map:
		return `an object, such as {"name": value}`
	case reflect.Struct:
		return "an object"
	case reflect.Slice:
		return "an array"
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Float64:
		return "a number"
	default:
		return "a whole number"
	}
}
