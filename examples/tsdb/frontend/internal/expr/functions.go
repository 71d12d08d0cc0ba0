package expr

import (
	"cmp"
	"crypto/md5"
	"crypto/sha1"
	"encoding/json"
	"hash/crc32"
	"math"
	"strings"
	"time"

	"github.com/shopspring/decimal"
)

// The result shapes that don't depend on the arguments.
var (
	anInt  = returns(intShape)
	aFloat = returns(floatShape)
	aText  = returns(textShape)
	aBlob  = returns(bytesShape)
	aDate  = returns(dateShape)
	aJSON  = returns(jsonShape)
)

// byName gives each of the comma-separated names of a table its own entry.
func byName[T any](table map[string]T) map[string]T {
	split := map[string]T{}
	for names, entry := range table {
		for name := range strings.SplitSeq(names, ", ") {
			split[name] = entry
		}
	}
	return split
}

// functions has all scalar functions and operators. Each needs a form in package sqltest.
var functions = byName(map[string]definition{
	// Conditions
	"=":          comparison(0),
	"<":          comparison(-1),
	"<=":         comparison(-1, 0),
	">":          comparison(1),
	">=":         comparison(0, 1),
	"<=>":        {"__", anInt, func(c *Call) Value { return c.get(0) == nil && c.get(1) == nil || c.equals(0, 1) }},
	"between":    {"___", anInt, between},
	"in":         {"v_*", anInt, func(c *Call) Value { return c.inList(1) }},
	"isnull":     {"_", anInt, func(c *Call) Value { return c.get(0) == nil }},
	"is true":    {"_", anInt, func(c *Call) Value { return c.isTrue(0) }},
	"is false":   {"_", anInt, func(c *Call) Value { return c.get(0) != nil && !c.isTrue(0) }},
	"as boolean": {"v", anInt, func(c *Call) Value { return c.isTrue(0) }},
	"xor":        {"vv", anInt, func(c *Call) Value { return c.isTrue(0) != c.isTrue(1) }},

	// Choices
	"if":        choice("___", 0, (*Call).isTrue),
	"case when": choice("_*", 0, (*Call).isTrue),
	"case":      choice("_*", 1, func(c *Call, i int) bool { return c.equals(0, i) }),
	"coalesce":  {"_*", anyArgument, coalesce},
	"ifnull":    {"__", anyArgument, coalesce},
	"nullif":    {"__", firstArgument, nullIf},
	"any_value": {"_", firstArgument, coalesce},
	"greatest":  extreme(1),
	"least":     extreme(-1),
	"elt":       {"i_*", stringFrom(1), element},
	"field":     {"__*", anInt, field},

	// Numbers
	"+":             arithmetic(func(a, b float64) float64 { return a + b }, decimal.Decimal.Add),
	"-":             arithmetic(func(a, b float64) float64 { return a - b }, decimal.Decimal.Sub),
	"*":             arithmetic(func(a, b float64) float64 { return a * b }, decimal.Decimal.Mul),
	"/":             dividing(arithmetic(divideFloats, Divide)),
	"div":           dividing(arithmetic(divideFloats, wholeQuotient)),
	"%":             dividing(arithmetic(math.Mod, remainder)),
	"unary -":       unary(negatedNumber, func(f float64) float64 { return -f }, decimal.Decimal.Neg),
	"abs":           unary(sameNumber, math.Abs, decimal.Decimal.Abs),
	"floor":         unary(wholeNumber, math.Floor, decimal.Decimal.Floor),
	"ceil, ceiling": unary(wholeNumber, math.Ceil, decimal.Decimal.Ceil),
	"round":         rounding("n?i", math.RoundToEven, decimal.Decimal.Round),
	"truncate":      rounding("ni", math.Trunc, decimal.Decimal.Truncate),
	"sign":          {"f", anInt, func(c *Call) Value { return cmp.Compare(c.float(0), 0) }},
	"pow, power":    {"ff", aFloat, func(c *Call) Value { return math.Pow(c.float(0), c.float(1)) }},
	"sqrt":          ofFloat(math.Sqrt),
	"exp":           ofFloat(math.Exp),
	"ln":            ofFloat(math.Log),
	"log2":          ofFloat(math.Log2),
	"log10":         ofFloat(log10),
	"log":           {"f?f", aFloat, logarithm},
	"asin":          ofFloat(math.Asin),
	"acos":          ofFloat(math.Acos),
	"atan, atan2":   {"f?f", aFloat, arcTangent},
	"rand":          {"__", aFloat, random},
	"pi":            {"", aFloat, builtin},

	"sin, cos, tan, cot, degrees, radians": {"f", aFloat, builtin},

	// Bits
	"&":         bitwise(func(a, b uint64) uint64 { return a & b }),
	"|":         bitwise(func(a, b uint64) uint64 { return a | b }),
	"^":         bitwise(func(a, b uint64) uint64 { return a ^ b }),
	"<<":        bitwise(func(a, b uint64) uint64 { return a << b }),
	">>":        bitwise(func(a, b uint64) uint64 { return a >> b }),
	"unary ~":   {"v", bitResult, func(c *Call) Value { return ^c.bits(0) }},
	"bit_count": {"v", anInt, bitCount},

	// Text
	"length, octet_length":          {"b", anInt, func(c *Call) Value { return len(c.encoded(0)) }},
	"char_length, character_length": {"s", anInt, func(c *Call) Value { return characterCount(c.text(0)) }},
	"substring, substr, mid":        {"si?i", sameText, func(c *Call) Value { return substring(c.text(0), c.int(1), c.intOr(2, math.MaxInt64)) }},

	"bit_length":      {"b", anInt, func(c *Call) Value { return 8 * len(c.encoded(0)) }},
	"left":            {"si", sameText, func(c *Call) Value { return substring(c.text(0), 1, c.int(1)) }},
	"right":           {"si", sameText, right},
	"substring_index": {"ssi", firstText, substringIndex},
	"concat":          {"b*", stringFrom(0), func(c *Call) Value { return c.join(0, "") }},
	"concat_ws":       {"b_*", stringFrom(0), func(c *Call) Value { return c.join(1, c.bytes(0)) }},
	"repeat":          {"si", sameText, func(c *Call) Value { return c.repeat(c.text(0), c.int(1)) }},
	"space":           {"i", aText, func(c *Call) Value { return c.repeat(" ", c.int(0)) }},
	"lpad":            padding(func(s, pad string) string { return pad + s }),
	"rpad":            padding(func(s, pad string) string { return s + pad }),
	"trim both":       trimming(strings.CutPrefix, strings.CutSuffix),
	"trim leading":    trimming(strings.CutPrefix),
	"trim trailing":   trimming(strings.CutSuffix),
	"ltrim, rtrim":    {"s", sameText, builtin},
	"lower, lcase":    changingCase(strings.ToLower),
	"upper, ucase":    changingCase(strings.ToUpper),
	"replace":         {"sss", firstText, replace},
	"reverse":         {"s", sameText, builtin},
	"soundex":         {"s", sameText, soundex},
	"quote":           {"_", aText, quote},
	"format":          {"ni?_", aText, formatNumber},

	// Searches
	"strcmp":         {"ss", anInt, func(c *Call) Value { return c.texts.order(c.text(0), c.text(1)) }},
	"locate":         {"ss?i", anInt, func(c *Call) Value { return c.locate(0, 1, c.intOr(2, 1)) }},
	"instr":          {"ss", anInt, func(c *Call) Value { return c.locate(1, 0, 1) }},
	"find_in_set":    {"ss", anInt, findInSet},
	"like":           {"ssb", anInt, like},
	"regexp_like":    regular("ss?b", 2, anInt, func(c *Call) Value { return c.match(1, 1) != nil }),
	"regexp_substr":  regular("ss?iib", 4, sameText, regexpSubstring),
	"regexp_instr":   regular("ss?iiib", 5, anInt, regexpPosition),
	"regexp_replace": regular("sss?iib", 5, sameText, regexpReplace),

	// Encodings
	"ascii":       {"b", anInt, func(c *Call) Value { return (c.encoded(0) + "\x00")[0] }},
	"ord":         {"b", anInt, ordinal},
	"char":        {"_*", aBlob, characters},
	"hex":         {"v", aText, hexadecimal},
	"unhex":       {"b", aBlob, unhex},
	"bin":         {"b", aText, func(c *Call) Value { return c.changeBase(10, 2) }},
	"conv":        {"bii", aText, func(c *Call) Value { return c.changeBase(c.smallInt(1), c.smallInt(2)) }},
	"crc32":       {"b", returns(uintShape), func(c *Call) Value { return crc32.ChecksumIEEE([]byte(c.encoded(0))) }},
	"md5":         {"b", aText, func(c *Call) Value { return c.digest(md5.New) }},
	"sha, sha1":   {"b", aText, func(c *Call) Value { return c.digest(sha1.New) }},
	"sha2":        {"bi", aText, func(c *Call) Value { return c.digest(sha2Hashes[c.int(1)]) }},
	"uncompress":  {"b", aBlob, uncompress},
	"to_base64":   {"b", aText, toBase64},
	"from_base64": {"b", aBlob, fromBase64},
	"inet_aton":   {"b", returns(uintShape), addressToNumber},
	"inet_ntoa":   {"i", aText, numberToAddress},
	"inet6_aton":  {"b", aBlob, addressToBytes},
	"inet6_ntoa":  {"b", aText, bytesToAddress},
	"uuid_to_bin": {"u?i", aBlob, builtin},
	"bin_to_uuid": {"b?i", aText, builtin},
	"is_ipv4":     {"b", anInt, func(c *Call) Value { return len(c.address()) == 4 }},
	"is_ipv6":     {"b", anInt, func(c *Call) Value { return len(c.address()) == 16 }},
	"is_uuid":     {"s", anInt, builtin},

	// SQL may read no file of the server. MySQL returns NULL for such a file.
	"load_file": {"b", aBlob, func(*Call) Value { return nil }},

	// Times
	"now, current_timestamp, localtime, localtimestamp, utc_timestamp": current("?_", kindDatetime),

	"curdate, current_date, utc_date": current("", kindDate),
	"curtime, current_time, utc_time": current("?_", kindTime),

	"year, quarter, month, day, dayofmonth, hour, minute, second, microsecond": {"v", anInt, absolutePart},

	"date":           {"d", aDate, toResult},
	"time":           {"t", withTimeScale(kindTime, 1), toResult},
	"timestamp":      {"d?t", withTimeScale(kindDatetime, 2), timestamp},
	"extract":        {"v_", anInt, extract},
	"addtime":        addingTime(1),
	"subtime":        addingTime(-1),
	"makedate":       {"ii", aDate, makeDate},
	"dayofyear":      ofDate(intShape, time.Time.YearDay),
	"dayofweek":      ofDate(intShape, func(t time.Time) int { return int(t.Weekday()) + 1 }),
	"weekday":        ofDate(intShape, func(t time.Time) int { return int(t.Weekday()+6) % 7 }),
	"dayname":        ofDate(textShape, time.Time.Weekday),
	"monthname":      ofMonth(textShape, time.Time.Month),
	"last_day":       ofMonth(dateShape, lastDay),
	"to_days":        ofDate(intShape, dayNumber),
	"from_days":      {"i", aDate, fromDays},
	"weekofyear":     ofDate(intShape, func(t time.Time) int { return weekNumber(t, 3) }),
	"week":           {"d?_", anInt, func(c *Call) Value { return weekNumber(c.datetime(0), c.int(1)) }},
	"yearweek":       {"d?_", anInt, func(c *Call) Value { return yearWeek(c.datetime(0), c.int(1)) }},
	"unix_timestamp": {"?v", withTimeScale(kindDecimal, 1), unixTimestamp},
	"from_unixtime":  {"v", fromSeconds(kindDatetime), fromUnixTime},
	"time_to_sec":    {"t", anInt, func(c *Call) Value { return int64(c.duration(0) / time.Second) }},
	"sec_to_time":    {"v", fromSeconds(kindTime), secondsToTime},
	"date_add":       shifting(1),
	"date_sub":       shifting(-1),
	"datediff":       {"dd", anInt, func(c *Call) Value { return dayNumber(c.datetime(0)) - dayNumber(c.datetime(1)) }},
	"timediff":       {"vv", withTimeScale(kindTime, 2), timeDifference},
	"timestampdiff":  {"dd_", anInt, timestampDifference},
	"convert_tz":     {"dbb", withTimeScale(kindDatetime, 1), convertZone},
	"date_format":    {"du", aText, func(c *Call) Value { return formatTime(c.datetime(0), c.datetime(0).Hour(), c.bytes(1)) }},
	"time_format":    {"tu", aText, timeFormat},
	"get_format":     {"ss", aText, builtin},
	"str_to_date":    {"bb", parseResult, textToTime},

	// JSON
	"json_array":         {"?_*", aJSON, jsonArray},
	"json_object":        {"?_*", aJSON, jsonObject},
	"json_extract":       atPaths("ju*", 1, jsonShape, func(_ *Call, v Value) Value { return asDocument(v) }),
	"json_value":         atPaths("ju", 1, textShape, jsonScalar),
	"json_length":        atPaths("j?u", 1, intShape, jsonLength),
	"json_keys":          atPaths("j?u", 1, jsonShape, jsonKeys),
	"json_contains":      atPaths("jj?u", 2, intShape, func(c *Call, v Value) Value { return c.containsJSON(v, c.document(1)) }),
	"json_contains_path": {"ju_*", anInt, jsonContainsPath},
	"json_search":        {"juu?_u*", aJSON, jsonSearch},
	"json_overlaps":      {"jj", anInt, jsonOverlaps},
	"json_depth":         {"j", anInt, func(c *Call) Value { return jsonDepth(c.document(0)) }},
	"json_type":          {"j", aText, jsonType},
	"json_pretty":        {"j", aText, jsonPretty},
	"json_merge_patch":   {"__*", aJSON, jsonMergePatch},
	"json_quote":         {"j", aText, func(c *Call) Value { return appendJSON(nil, c.bytes(0)) }},
	"json_unquote":       {"u", aText, jsonUnquote},
	"json_valid": {"v", anInt, func(c *Call) Value {
		return (c.args[0].kind == kindText || c.args[0].kind == kindJSON) && json.Valid([]byte(c.bytes(0)))
	}},

	"json_set, json_insert, json_replace, json_remove, json_array_append, json_array_insert": {"j_*", aJSON, jsonChange},

	"json_merge, json_merge_preserve": {"jj*", aJSON, jsonMerge},
})
