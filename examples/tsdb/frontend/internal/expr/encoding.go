package expr

import (
	"bytes"
	"compress/zlib"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"math"
	"math/big"
	"math/bits"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

func orNull[T any](v T, err error) Value {
	if err != nil {
		return nil
	}
	return v
}

func unhex(c *Call) Value {
	return orNull(hex.DecodeString(strings.Repeat("0", len(c.bytes(0))%2) + c.bytes(0)))
}

func toBase64(c *Call) Value {
	const lineLength = 76
	text := base64.StdEncoding.AppendEncode(nil, []byte(c.encoded(0)))
	return bytes.Join(slices.Collect(slices.Chunk(text, lineLength)), []byte("\n"))
}

func fromBase64(c *Call) Value {
	return orNull(base64.StdEncoding.DecodeString(strings.Join(strings.Fields(c.bytes(0)), "")))
}

// ordinal returns the bytes of the first character as a number.
func ordinal(c *Call) Value {
	_, size := utf8.DecodeRuneInString(c.bytes(0))
	if c.args[0].kind == kindBytes {
		size = min(size, 1)
	}
	return new(big.Int).SetBytes([]byte(c.args[0].encode(c.bytes(0)[:size]))).Int64()
}

var leadingZeros = regexp.MustCompile(`\b0{1,2}(\d)`)

// address returns the 4 or 16 bytes of the IP address in argument 0, or nil.
func (c *Call) address() []byte {
	a, _ := netip.ParseAddr(leadingZeros.ReplaceAllString(c.bytes(0), "$1"))
	if a.Zone() != "" {
		return nil
	}
	return a.AsSlice()
}

// addressToNumber also reads short forms: 127.1 is 127.0.0.1.
func addressToNumber(c *Call) Value {
	parts := strings.SplitN(c.bytes(0), ".", 4)
	var address uint64
	for i, part := range parts {
		n, err := strconv.ParseUint("0"+part, 10, 8)
		if err != nil || parts[len(parts)-1] == "" {
			return nil
		}
		if i < len(parts)-1 {
			n <<= 24 - 8*i
		}
		address |= n
	}
	return address
}

func addressToBytes(c *Call) Value {
	if a := c.address(); a != nil {
		return a
	}
	return nil
}

func numberToAddress(c *Call) Value {
	if n := c.int(0); n >= 0 && n <= math.MaxUint32 {
		return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, uint32(n))))
	}
	return nil
}

func bytesToAddress(c *Call) Value {
	if c.args[0].kind != kindBytes {
		return nil
	}
	return builtin(c)
}

func hexadecimal(c *Call) Value {
	if c.args[0].isNumber() {
		return fmt.Sprintf("%X", c.bits(0))
	}
	return fmt.Sprintf("%X", c.encoded(0))
}

// changeBase reads the digits at the start of argument 0. A negative base means a signed number.
func (c *Call) changeBase(from, to int64) Value {
	fromBase, toBase := int(max(from, -from)), int(max(to, -to))
	if min(fromBase, toBase) < 2 || max(fromBase, toBase) > 36 || c.bytes(0) == "" {
		return nil
	}
	text, negative := strings.CutPrefix(strings.ToLower(strings.TrimSpace(c.bytes(0))), "-")
	text = strings.TrimPrefix(text, "+")
	rest := strings.TrimLeft(text, "0123456789abcdefghijklmnopqrstuvwxyz"[:fromBase])
	n, overflow := strconv.ParseUint("0"+strings.TrimSuffix(text, rest), fromBase, 64)
	if from < 0 {
		n, overflow = min(n, math.MaxInt64+uint64(truth(negative))), nil
	}
	switch {
	case c.args[0].isHex:
		n = c.bits(0)
	case negative && overflow != nil:
		n = 0
	case negative:
		n = -n
	}
	if to < 0 {
		return strings.ToUpper(strconv.FormatInt(int64(n), toBase))
	}
	return strings.ToUpper(strconv.FormatUint(n, toBase))
}

func characters(c *Call) Value {
	var raw []byte
	for i := range c.args {
		if c.get(i) != nil {
			code := uint32(c.bits(i))
			raw = append(raw, binary.BigEndian.AppendUint32(nil, code)[bits.LeadingZeros32(code|1)/8:]...)
		}
	}
	return raw
}

var sha2Hashes = map[int64]func() hash.Hash{0: sha256.New, 224: sha256.New224, 256: sha256.New, 384: sha512.New384, 512: sha512.New}

func (c *Call) digest(newHash func() hash.Hash) Value {
	if newHash == nil {
		return nil
	}
	h := newHash()
	_, err := io.WriteString(h, c.encoded(0))
	return c.check(hex.EncodeToString(h.Sum(nil)), err)
}

// uncompress reads the length and the zlib stream that COMPRESS writes.
func uncompress(c *Call) Value {
	const headerSize = 4
	raw := []byte(c.bytes(0))
	if len(raw) == 0 {
		return ""
	}
	r, err := zlib.NewReader(bytes.NewReader(raw[min(headerSize, len(raw)):]))
	if err != nil {
		return nil
	}
	if length := int64(binary.LittleEndian.Uint32(raw)); length <= maxTextLength && c.reserve(3*length) {
		if text, err := io.ReadAll(io.LimitReader(r, length+1)); int64(len(text)) <= length {
			return orNull(text, err)
		}
	}
	return nil
}
