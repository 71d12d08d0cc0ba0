package expr

import (
	"cmp"
	"fmt"
	"unicode/utf8"

	"github.com/dolthub/go-mysql-server/sql"
)

// encode returns the bytes of text in the character set of s. Values are always UTF-8.
func (s shape) encode(text string) string {
	encoder := s.collation.CharacterSet().Encoder()
	if s.isBytewise() || encoder == nil || s.collation.CharacterSet() == sql.CharacterSet_utf8mb4 {
		return text
	}
	var raw []byte
	for _, r := range text {
		character, ok := encoder.EncodeRune([]byte(string(r)))
		if !ok {
			character = []byte("?")
		}
		raw = append(raw, character...)
	}
	return string(raw)
}

func (c *Call) encoded(i int) string { return c.args[i].encode(c.bytes(i)) }

// InCharset returns CAST(e AS CHAR(length) CHARACTER SET name). A missing length is -1. The result
// is NULL for bytes that are invalid in the character set.
func InCharset(e sql.Expression, name string, length int) (sql.Expression, error) {
	charset, err := sql.ParseCharacterSet(name)
	if err != nil || charset.Encoder() == nil {
		return nil, Refuse("the character set "+name, "use utf8mb4")
	}
	to, label := textShape, "as char"
	if length >= 0 {
		label += fmt.Sprintf("(%d)", length)
	}
	if charset != sql.CharacterSet_utf8mb4 {
		to.collation, to.strength, label = charset.DefaultCollation(), columnStrength, label+" "+name
	}
	return newCall(label, definition{"b", returns(to), func(c *Call) Value {
		raw := c.bytes(0)
		if c.args[0].kind != kindBytes {
			raw = to.encode(raw)
		}
		text, ok := charset.Encoder().Decode([]byte(raw))
		switch {
		case (!ok || !utf8.Valid(text)) && c.isStrict:
			return c.fail(errNotText)
		case !ok || !utf8.Valid(text):
			return nil
		case length >= 0:
			return substring(string(text), 1, int64(length))
		}
		return text
	}}, e)
}

var errNotText = Refuse("using bytes that are not UTF-8 as text", "use HEX")

// CollationCoercibility implements sql.CollationCoercible.
func (c *Call) CollationCoercibility(*sql.Context) (sql.CollationID, byte) {
	switch c.result.kind {
	case kindText:
		return cmp.Or(c.result.collation, sql.Collation_Default), 4 - 2*c.result.strength
	case kindJSON:
		return sql.Collation_utf8mb4_bin, 2
	case kindBytes:
		return sql.Collation_binary, 2
	}
	return sql.Collation_binary, 5
}
