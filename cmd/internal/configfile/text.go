package configfile

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var (
	errNotUnicode = errors.New("is not a text in UTF-8; save it in that encoding")
	errUTF16      = errors.New("seems to be in UTF-16 without a byte order mark; save it in UTF-8")
)

// normalizeEncoding normalizes content to UTF-8 with LF line endings and no byte order mark (BOM).
// It also accepts UTF-16 with a BOM, which Windows editors write.
func normalizeEncoding(content []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(text, 0) >= 0 {
		return nil, errUTF16
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	if i := firstInvalidByte(text); i >= 0 {
		return nil, &ParseError{Line: 1 + bytes.Count(text[:i], []byte("\n")), Message: errNotUnicode.Error()}
	}
	return text, nil
}

// firstInvalidByte returns the index of the first byte that is not UTF-8, or -1.
func firstInvalidByte(text []byte) int {
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && size == 1 {
			return i
		}
		i += size
	}
	return -1
}
