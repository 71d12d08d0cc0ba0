package configfile

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// columns is the width of comments in a file.
const columns = 100

// Template returns a file with all flags as comments, each with its meaning and its default. note
// returns a sentence to add to a flag, or "".
func Template(heading string, flags *pflag.FlagSet, note func(flag string) string) string {
	var b strings.Builder
	comment(&b, heading)
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		placeholder, usage := pflag.UnquoteUsage(f)
		if strings.HasPrefix(f.Usage, "`") {
			usage = strings.TrimPrefix(usage, placeholder+" ")
		}
		b.WriteByte('\n')
		usage = strings.ToUpper(usage[:1]) + usage[1:] + "."
		if more := note(f.Name); more != "" {
			usage += " " + more
		}
		comment(&b, strings.ReplaceAll(usage, "--", ""))
		fmt.Fprintf(&b, "#%s = %s\n", f.Name, defaultValue(f, placeholder))
	})
	return b.String()
}

// defaultValue returns the default of a flag in TOML. If there is none, it returns the placeholder.
func defaultValue(f *pflag.Flag, placeholder string) string {
	text := f.DefValue
	if _, isList := f.Value.(pflag.SliceValue); isList {
		items := strings.Split(strings.Trim(text, "[]"), ",")
		if items[0] == "" {
			item, _, _ := strings.Cut(placeholder, ",")
			items = []string{item, item}
		}
		return list(items)
	}
	if text == "" {
		text = placeholder
	}
	return literal(f, text)
}

// Line returns the current value of a flag as a line of a configuration file. change can replace
// parts of a text.
func Line(f *pflag.Flag, change func(text string) string) string {
	if l, isList := f.Value.(pflag.SliceValue); isList {
		var items []string
		for _, item := range l.GetSlice() {
			items = append(items, change(item))
		}
		return f.Name + " = " + list(items)
	}
	return f.Name + " = " + literal(f, change(f.Value.String()))
}

func list(items []string) string {
	quoted := make([]string, len(items))
	for i, item := range items {
		quoted[i] = strconv.Quote(item)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// literal returns a value of a flag in TOML. Numbers have no quotes.
func literal(f *pflag.Flag, text string) string {
	switch kind := f.Value.Type(); {
	case kind == "bool", strings.HasPrefix(kind, "int"), strings.HasPrefix(kind, "uint"), strings.HasPrefix(kind, "float"):
		return text
	case kind == "duration":
		text = shortDuration(text)
	}
	return strconv.Quote(text)
}

// shortDuration removes the units that are 0, as in 10m0s.
func shortDuration(text string) string {
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// comment writes a text as a comment. It wraps paragraphs.
func comment(b *strings.Builder, text string) {
	for paragraph := range strings.SplitSeq(text, "\n") {
		line := "#"
		for word := range strings.FieldsSeq(paragraph) {
			if len(line)+1+len(word) > columns {
				b.WriteString(line + "\n")
				line = "#"
			}
			line += " " + word
		}
		b.WriteString(line + "\n")
	}
}
