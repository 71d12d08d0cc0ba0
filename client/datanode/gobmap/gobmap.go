// Package gobmap writes and reads a map[string][]byte in the format of encoding/gob, one entry at a
// time. Package gob keeps the whole encoded map in memory, several times over. The formats are the
// same, so either package reads the snapshots of the other.
package gobmap

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
)

const (
	// definition is the message that defines type 64 as a map from string to []byte.
	definition = "\x0d\x7f\x04\x01\x02\xff\x80\x00\x01\x0c\x01\x0a\x00\x00"
	// valuePrefix has the type and the zero that begin the message with the map.
	valuePrefix = "\xff\x80\x00"
	// maxFieldBytes bounds the memory that a damaged length can claim.
	maxFieldBytes = 1 << 30
)

var errFormat = errors.New("gobmap: the data is no gob of a map[string][]byte")

// Encode writes m as gob.Encoder.Encode does.
func Encode(w io.Writer, m map[string][]byte) error {
	var scratch [9]byte
	encoded := func(n int) []byte { return appendUint(scratch[:0], uint64(n)) }
	size := len(valuePrefix) + len(encoded(len(m)))
	for key, value := range m {
		size += len(encoded(len(key))) + len(key)
		size += len(encoded(len(value))) + len(value)
	}
	out := bufio.NewWriter(w) // it keeps its first error
	_, _ = out.WriteString(definition)
	_, _ = out.Write(encoded(size))
	_, _ = out.WriteString(valuePrefix)
	_, _ = out.Write(encoded(len(m)))
	for key, value := range m {
		_, _ = out.Write(encoded(len(key)))
		_, _ = out.WriteString(key)
		_, _ = out.Write(encoded(len(value)))
		_, _ = out.Write(value)
	}
	return out.Flush()
}

// appendUint appends a small number as one byte, and any other behind its negated length.
func appendUint(to []byte, n uint64) []byte {
	if n < 0x80 {
		return append(to, byte(n))
	}
	var bigEndian [8]byte
	binary.BigEndian.PutUint64(bigEndian[:], n)
	length := (bits.Len64(n) + 7) / 8
	to = append(to, byte(-length))
	return append(to, bigEndian[8-length:]...)
}

// Decode adds the entries of an encoded map to m, which must not be nil. It may read beyond the
// map's end. After an error, m may have some of the entries.
func Decode(r io.Reader, m map[string][]byte) error {
	d := &decoder{in: bufio.NewReader(r)}
	// The definition ends with the types of keys and values, and with the ends of two structs.
	const suffix = "\x01\x0c\x01\x0a\x00\x00"
	if defined := d.bytes(); d.err == nil && string(defined[max(0, len(defined)-len(suffix)):]) != suffix {
		return errFormat
	}
	d.uint() // the size of the message
	if isDefinition := d.uint()%2 == 1; d.err == nil && (isDefinition || d.uint() != 0) {
		return errFormat
	}
	for count := d.uint(); count > 0 && d.err == nil; count-- {
		key := string(d.bytes())
		m[key] = d.bytes()
	}
	if errors.Is(d.err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return d.err
}

// decoder keeps its first error, and then returns zero values.
type decoder struct {
	in  *bufio.Reader
	err error
}

func (d *decoder) uint() uint64 {
	if d.err != nil {
		return 0
	}
	var first byte
	if first, d.err = d.in.ReadByte(); first < 0x80 {
		return uint64(first)
	}
	var bigEndian [8]byte
	length := int(-first)
	if length > len(bigEndian) {
		d.err = errFormat
		return 0
	}
	_, d.err = io.ReadFull(d.in, bigEndian[8-length:])
	return binary.BigEndian.Uint64(bigEndian[:])
}

func (d *decoder) bytes() []byte {
	length := d.uint()
	if d.err == nil && length > maxFieldBytes {
		d.err = fmt.Errorf("%w: a field has %d bytes", errFormat, length)
	}
	if d.err != nil || length == 0 {
		return nil
	}
	data := make([]byte, length)
	_, d.err = io.ReadFull(d.in, data)
	return data
}
