package expr

import (
	"cmp"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shopspring/decimal"
)

// maxTextLength limits the strings that REPEAT and padding make. It is MySQL's default for
// max_allowed_packet.
const maxTextLength = 64 << 20

func sameText(c *Call) shape { return c.texts }

// firstText is sameText for functions whose first argument decides between text and bytes.
func firstText(c *Call) shape {
	if c.texts.kind == kindBytes && c.args[0].kind != kindBytes {
		c.texts = stringOf(textShape, c.args[0].shape)
		for i := range c.args {
			if c.args[i].param == 's' {
				c.args[i].target = textShape
			}
		}
	}
	return c.texts
}

func bytesToCharacters(s string) string {
	characters := make([]rune, len(s))
	for i := range len(s) {
		characters[i] = rune(s[i])
	}
	return string(characters)
}

func charactersToBytes(s string) string {
	raw := make([]byte, 0, len(s))
	for _, r := range s {
		raw = append(raw, byte(r))
	}
	return string(raw)
}

func characterCount(s string) int64 { return int64(utf8.RuneCountInString(s)) }

// substring counts from 1, or from the end if start is negative.
func substring(s string, start, length int64) string {
	characters := []rune(s)
	n := int64(len(characters))
	if start < 0 {
		start += n + 1
	}
	if start < 1 || start > n || length < 1 {
		return ""
	}
	return string(characters[start-1:][:min(length, n-start+1)])
}

func right(c *Call) Value {
	return substring(c.text(0), -min(c.int(1), characterCount(c.text(0))), c.int(1))
}

func substringIndex(c *Call) Value {
	s, separator, count := c.text(0), c.text(1), c.int(2)
	if separator == "" || count == 0 {
		return ""
	}
	if count > 0 {
		parts := strings.Split(s, separator)
		return strings.Join(parts[:min(count, int64(len(parts)))], separator)
	}
	at := len(s)
	for ; count < 0; count++ {
		if at = strings.LastIndex(s[:at], separator); at < 0 {
			return s
		}
	}
	return s[at+len(separator):]
}

// join joins the arguments from first on that are not NULL.
func (c *Call) join(first int, separator string) string {
	var parts []string
	for i := first; i < len(c.args); i++ {
		if c.get(i) != nil {
			parts = append(parts, c.bytes(i))
		}
	}
	if !c.reserve(int64(len(parts)) * int64(len(separator))) {
		return ""
	}
	return strings.Join(parts, separator)
}

func replace(c *Call) Value {
	text, from, to := c.text(0), c.text(1), c.text(2)
	if from == "" || !c.reserve(2*int64(strings.Count(text, from))*int64(len(to))) {
		return text
	}
	return strings.ReplaceAll(text, from, to)
}

func (c *Call) repeat(s string, count int64) string {
	if count > maxTextLength/int64(max(1, len(s))) {
		c.refuse("with a result above 64 MiB", "use a smaller count")
		return ""
	}
	if !c.reserve(int64(len(s)) * max(0, count) * 6) { // padding converts the result to characters
		return ""
	}
	return strings.Repeat(s, int(max(0, count)))
}

func padding(join func(s, pad string) string) definition {
	return definition{"sis", firstText, func(c *Call) Value {
		s, length, pad := c.text(0), c.int(1), c.text(2)
		switch missing := length - characterCount(s); {
		case length < 0, length > maxTextLength/utf8.UTFMax && c.texts.kind == kindText:
			return nil
		case missing <= 0:
			return substring(s, 1, length)
		case pad == "":
			return ""
		default:
			return join(s, substring(c.repeat(pad, (missing-1)/characterCount(pad)+1), 1, missing))
		}
	}}
}

func trimming(cuts ...func(s, affix string) (string, bool)) definition {
	return definition{"ss", firstText, func(c *Call) Value {
		s, affix := c.text(0), c.text(1)
		for _, cut := range cuts {
			for found := affix != ""; found; {
				s, found = cut(s, affix)
			}
		}
		return s
	}}
}

func changingCase(change func(string) string) definition {
	return definition{"s", sameText, func(c *Call) Value {
		if c.texts.kind == kindBytes {
			return c.text(0)
		}
		return change(c.text(0))
	}}
}

var quoteEscaper = strings.NewReplacer(`\`, `\\`, `'`, `\'`, "\x00", `\0`, "\x1a", `\Z`)

func quote(c *Call) Value {
	if c.get(0) == nil {
		return "NULL"
	}
	return "'" + quoteEscaper.Replace(arg[string](c, 0, textShape)) + "'"
}

// separators has the decimal point and the thousands separator of MySQL's locales, unless they are
// the same as in en_US.
var separators = byName(map[string]string{
	"be_by, da_dk, de_be, de_de, de_lu, es_ar, es_bo, es_cl, es_co, es_ec, es_es, es_py, es_uy, es_ve, fo_fo, hu_hu, id_id, is_is, " +
		"lt_lt, mn_mn, nb_no, no_no, ro_ro, ru_ua, sq_al, tr_tr, uk_ua, vi_vn": ",.",
	"ca_es, de_at, el_gr, eu_es, fr_be, fr_ca, fr_ch, fr_fr, fr_lu, gl_es, hr_hr, it_it, nl_be, nl_nl, pl_pl, pt_br, pt_pt, sl_si": ",",

	"bg_bg, cs_cz, es_cr, et_ee, fi_fi, lv_lv, mk_mk, ru_ru, sk_sk, sv_fi, sv_se": ", ",

	"ar_sa, sr_rs, sr_yu": ".", "de_ch": ".'", "it_ch, rm_ch": ",'",
})

func formatNumber(c *Call) Value {
	locale, groupSize := strings.ToLower(c.bytes(2)), 3
	if locale == "en_in" || locale == "ta_in" || locale == "te_in" {
		groupSize = 2
	}
	digits, number := max(0, min(c.smallInt(1), maxScale)), c.decimal(0)
	sign := ""
	if c.args[0].target.kind == kindFloat {
		rounded := roundFloat(c.float(0), int(digits), math.RoundToEven)
		if number = decimal.NewFromFloat(rounded); math.Signbit(rounded) {
			sign = "-"
		}
	} else if number.Round(int32(digits)).IsNegative() {
		sign = "-"
	}
	text := number.Abs().StringFixed(int32(digits))
	for i := strings.Index(text+".", ".") - 3; i > 0; i -= groupSize {
		text = text[:i] + "," + text[i:]
	}
	marks := cmp.Or(separators[locale], ".,")
	return sign + strings.NewReplacer(".", marks[:1], ",", marks[1:]).Replace(text)
}

func soundex(c *Call) Value {
	const codes = "01230120022455012623010202" // of A to Z
	var result []rune
	var last rune
	for _, r := range c.text(0) {
		code := '0'
		if r < utf8.RuneSelf && unicode.IsLetter(r) {
			r = unicode.ToUpper(r)
			code = rune(codes[r-'A'])
		} else if r < 'À' || c.texts.kind == kindBytes {
			continue
		}
		if result == nil {
			result, last = []rune{r}, code
		} else if code != '0' && code != last {
			result, last = append(result, code), code
		}
	}
	if result == nil {
		return ""
	}
	return string(result) + strings.Repeat("0", max(0, 4-len(result)))
}
