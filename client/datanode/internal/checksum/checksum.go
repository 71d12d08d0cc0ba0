// Package checksum adds a checksum to the small files of a data folder. Releases up to 0.4.0
// ignore the checksum when they read such a file, and leave it out when they write the file.
package checksum

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// ErrMismatch means that a file has changed since it was written, or belongs to another owner.
var ErrMismatch = errors.New("its checksum is wrong")

// Format says how a file carries its checksum. The checksum precedes the content if the format
// allows that, so that a truncated file doesn't look like the file of a release.
type Format int

const (
	// Proto is a protobuf message. The checksum is its field 15.
	Proto Format = iota
	// JSON is an indented object with at least one member. The checksum is its first member.
	JSON
	// Text has the checksum in an additional last line.
	Text
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// field returns the encoded checksum, and its offset in a content of the given size.
func (f Format) field(sum uint32, size int) (field []byte, offset int) {
	switch f {
	case Proto:
		return fmt.Appendf(nil, "\x7a\x08%08x", sum), 0
	case JSON:
		return fmt.Appendf(nil, "\n  \"checksum\": \"%08x\",", sum), min(1, size)
	default:
		return fmt.Appendf(nil, "\nchecksum %08x\n", sum), size
	}
}

// Add returns a file with the given content. The checksum also covers owner, such as the name of a
// replica's folder.
func (f Format) Add(owner string, content []byte) []byte {
	field, offset := f.field(crc32.Update(crc32.Checksum([]byte(owner), castagnoli), castagnoli, content), len(content))
	return slices.Concat(content[:offset], field, content[offset:])
}

// Verify returns the content of a file, or ErrMismatch. It returns the whole file if isReleased
// accepts it. That function must refuse all that no release writes, such as unknown fields.
// Otherwise damage to the checksum would turn the check off.
func (f Format) Verify(owner string, file []byte, isReleased func(file []byte) bool) ([]byte, error) {
	field, _ := f.field(0, 0)
	if len(file) >= len(field) {
		_, offset := f.field(0, len(file)-len(field))
		content := slices.Concat(file[:offset], file[offset+len(field):])
		if bytes.Equal(f.Add(owner, content), file) {
			return content, nil
		}
	}
	if isReleased(file) {
		return file, nil
	}
	return nil, ErrMismatch
}
