package main

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// labelsFlag is a flag of LABEL=VALUE pairs that refuses two values for a label. The map behind it
// would keep only the last one.
type labelsFlag struct {
	pflag.Value
	given map[string]string
}

// addLabelsFlag adds a flag that fills labels.
func addLabelsFlag(flags *pflag.FlagSet, labels *map[string]string, name, usage string) {
	flags.StringToStringVar(labels, name, nil, usage)
	flag := flags.Lookup(name)
	flag.Value, flag.DefValue = labelsFlag{Value: flag.Value, given: map[string]string{}}, "" // help names no default
}

func (f labelsFlag) Set(pairs string) error {
	for pair := range strings.SplitSeq(pairs, ",") {
		label, value, _ := strings.Cut(pair, "=")
		if earlier, given := f.given[label]; given && earlier != value {
			return fmt.Errorf("the label %s has the values %s and %s, but a rule has one for each label; to forbid both, set two rules", label, earlier, value)
		}
		f.given[label] = value
	}
	return f.Value.Set(pairs)
}
