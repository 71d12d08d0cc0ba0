package schedulercmd

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// labelsFlag is a LABEL=VALUE map flag that rejects conflicting values for one label. pflag's own
// map flag would silently keep the last value.
type labelsFlag struct {
	pflag.Value
	seen map[string]string
}

// addLabelsFlag registers a LABEL=VALUE flag that stores its pairs in labels.
func addLabelsFlag(flags *pflag.FlagSet, labels *map[string]string, name, usage string) {
	flags.StringToStringVar(labels, name, nil, usage)
	flag := flags.Lookup(name)
	flag.Value, flag.DefValue = labelsFlag{Value: flag.Value, seen: map[string]string{}}, "" // hide the default in help
}

func (f labelsFlag) Set(pairs string) error {
	for pair := range strings.SplitSeq(pairs, ",") {
		label, value, _ := strings.Cut(pair, "=")
		if earlier, given := f.seen[label]; given && earlier != value {
			return fmt.Errorf("the label %s has the values %s and %s, but a rule has one for each label; to forbid both, set two rules", label, earlier, value)
		}
		f.seen[label] = value
	}
	return f.Value.Set(pairs)
}
