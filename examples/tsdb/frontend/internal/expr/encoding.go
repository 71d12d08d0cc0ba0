package expr

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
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
	text := base64.StdEncoding.AppendEncode(nil, []byte(c.bytes(0)))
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
	return new(big.Int).SetBytes([]byte(c.bytes(0)[:size])).Int64()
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

func addressToNumber(c *Call) Value {
	switch a, text := c.address(), c.bytes(0); {
	case len(a) == 4:
		return binary.BigEndian.Uint32(a)
	case strings.Count(text, ".") < 3 && text != "" && strings.Trim(text, ".0123456789") == "":
		return c.refuse("of a short address", "write all four numbers")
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
	switch k := c.args[0].kind; {
	case k == kindFloat && c.float(0) != math.Trunc(c.float(0)):
		return c.refuse("of a fraction", "use ROUND")
	case k.isNumber():
		return fmt.Sprintf("%X", c.bits(0))
	}
	return fmt.Sprintf("%X", c.bytes(0))
}

// changeBase reads the digits at the start of argument 0.
func (c *Call) changeBase(from, to int64) Value {
	text, negative := strings.CutPrefix(strings.ToLower(strings.TrimLeft(c.bytes(0), " ")), "-")
	switch {
	case from < 0 || to < 0 || c.args[0].isHex:
		return c.refuse("with a negative base or a hexadecimal literal", "use a positive base, and digits in quotes")
	case min(from, to) < 2 || max(from, to) > 36 || c.bytes(0) == "":
		return nil
	}
	text = strings.TrimPrefix(text, "+")
	rest := strings.TrimLeft(text, "0123456789abcdefghijklmnopqrstuvwxyz"[:from])
	n, err := strconv.ParseUint("0"+strings.TrimSuffix(text, rest), int(from), 64)
	if err != nil {
		return c.fail(outOfRange(kindUint))
	}
	if negative {
		n = -n
	}
	return strings.ToUpper(strconv.FormatUint(n, int(to)))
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
