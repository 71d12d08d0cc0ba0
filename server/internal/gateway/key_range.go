package gateway

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"math"
	"net/url"
	"slices"
	"strconv"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// rangeOptions are the query parameters that set range_end without base64.
type rangeOptions struct{ prefix, endText []string }

// takeRangeOptions removes the rangeOptions from query, if the request m has a range of keys.
func takeRangeOptions(m protoreflect.Message, query url.Values) (o rangeOptions) {
	if m.Descriptor().Fields().ByName("range_end") == nil {
		return o
	}
	take := func(name string) []string {
		defer query.Del(name)
		return query[name]
	}
	return rangeOptions{prefix: take("prefix"), endText: append(take("rangeEndText"), take("range_end_text")...)}
}

// apply sets range_end in m, which has its key. It refuses an ambiguous deletion (rule 33).
func (o rangeOptions) apply(m protoreflect.Message) error {
	fields := m.Descriptor().Fields()
	endField := fields.ByName("range_end")
	if endField == nil {
		return nil
	}
	_, deletes := m.Interface().(*metasrvpb.DeleteRangeRequest)
	key, end := m.Get(fields.ByName("key")).Bytes(), m.Get(endField).Bytes()
	if given := len(o.prefix) + len(o.endText); given > 1 || given == 1 && len(end) > 0 {
		return metasrv.InvalidArgument("", "give only one of prefix, rangeEnd and rangeEndText, and only once")
	}
	switch {
	case len(o.endText) > 0 && o.endText[0] == "":
		return metasrv.InvalidArgument("rangeEndText", "is empty")
	case len(o.endText) > 0:
		end = []byte(o.endText[0])
	case len(o.prefix) > 0:
		switch on, err := strconv.ParseBool(cmp.Or(o.prefix[0], "true")); {
		case err != nil:
			return metasrv.InvalidArgument("prefix", "is %.100q, but must be true or false. The prefix itself is the key in the path", o.prefix[0])
		case on && len(key) == 0 && deletes:
			return metasrv.InvalidArgument("key", "is missing. To delete all keys, write key=AA==&rangeEnd=AA==")
		case on && len(key) == 0:
			end = []byte{0}
			m.Set(fields.ByName("key"), protoreflect.ValueOfBytes(end))
		case on:
			end = prefixEnd(key)
		}
	case deletes:
		return checkEndIsNoText(key, end)
	}
	m.Set(endField, protoreflect.ValueOfBytes(end))
	return nil
}

// prefixEnd returns the range_end for the keys that begin with prefix.
func prefixEnd(prefix []byte) []byte {
	for i, b := range slices.Backward(prefix) {
		if b < math.MaxUint8 {
			return append(slices.Clone(prefix[:i]), b+1)
		}
	}
	return []byte{0}
}

// checkEndIsNoText refuses an end that is closer to key in its base64 form than as decoded.
func checkEndIsNoText(key, end []byte) error {
	// An end that was padded, or is the highest key, may share one letter by chance.
	chance := 0
	if len(end)%3 != 0 || bytes.HasPrefix(end, []byte{math.MaxUint8, math.MaxUint8}) {
		chance = 1
	}
	for _, encoding := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		if typed := encoding.EncodeToString(end); commonPrefixLength(key, []byte(typed)) > max(chance, commonPrefixLength(key, end)) {
			return metasrv.InvalidArgument("rangeEnd", "is base64, so %.100q means the bytes %.100q, and nothing was deleted. "+
				"For the text, write rangeEndText=%.300s or rangeEnd=%.400s. For all keys with the prefix, write prefix=true. For these bytes, write rangeEndText=%.300s",
				typed, end, url.QueryEscape(typed), base64.URLEncoding.EncodeToString([]byte(typed)), url.QueryEscape(string(end)))
		}
	}
	return nil
}

func commonPrefixLength(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}
