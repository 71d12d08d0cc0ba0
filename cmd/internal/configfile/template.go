package configfile

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// commentWidth is the line width of comments in the generated template.
const commentWidth = 100

// Template returns a configuration file that lists all flags, commented out, with their
// descriptions and defaults. note returns an extra sentence for a flag's description, or "".
func Template(heading string, flags *pflag.FlagSet, note func(flag string) string) string {
	var b strings.Builder
	writeComment(&b, heading)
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
		writeComment(&b, strings.ReplaceAll(usage, "--", ""))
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
		return tomlList(items)
	}
	return tomlLiteral(f, cmp.Or(text, placeholder))
}

// FormatSetting formats the current value of f as a configuration file line. Each value is first
// passed through change, for example to redact secrets.
func FormatSetting(f *pflag.Flag, change func(text string) string) string {
	if l, isList := f.Value.(pflag.SliceValue); isList {
		var items []string
		for _, item := range l.GetSlice() {
			items = append(items, change(item))
		}
		return f.Name + " = " + tomlList(items)
	}
	return f.Name + " = " + tomlLiteral(f, change(f.Value.String()))
}

func tomlList(items []string) string {
	quoted := make([]string, len(items))
	for i, item := range items {
		quoted[i] = strconv.Quote(item)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// tomlLiteral formats text as a TOML literal of f's type. Numbers and booleans are not quoted.
func tomlLiteral(f *pflag.Flag, text string) string {
	switch kind := f.Value.Type(); {
	case kind == "bool", strings.HasPrefix(kind, "int"), strings.HasPrefix(kind, "uint"), strings.HasPrefix(kind, "float"):
		return text
	case kind == "duration":
		text = shortDuration(text)
	}
	return strconv.Quote(text)
}

// shortDuration strips trailing zero units, so that "10m0s" becomes "10m".
func shortDuration(text string) string {
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// writeComment writes text to b as a word-wrapped TOML comment.
func writeComment(b *strings.Builder, text string) {
	for paragraph := range strings.SplitSeq(text, "\n") {
		line := "#"
		for word := range strings.FieldsSeq(paragraph) {
			if len(line)+1+len(word) > commentWidth {
				b.WriteString(line + "\n")
				line = "#"
			}
			line += " " + word
		}
		b.WriteString(line + "\n")
	}
}
