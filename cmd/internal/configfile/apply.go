package configfile

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// Apply copies the file's settings into flags, skipping flags that are already set. It returns a
// ParseError for each invalid setting.
//
// The known set defines all valid keys, and may contain more flags than the running command has.
// Apply also assigns each value to known, which validates even the skipped settings.
func (f *File) Apply(flags, known *pflag.FlagSet) error {
	var errs []error
	for _, s := range f.Settings {
		flag := known.Lookup(s.Name)
		if outer := known.Lookup(s.Section); outer != nil {
			if _, isList := outer.Value.(pflag.SliceValue); isList {
				errs = append(errs, f.errorAt(s.Line, fmt.Errorf(`%s belongs to a list, which is written as %s = ["%s=VALUE", "NAME=VALUE"]`, s.Name, s.Section, s.Name)))
				continue
			}
		}
		if flag == nil || flag.Hidden {
			errs = append(errs, f.errorAt(s.Line, unknownSettingError(s.Name, known)))
			continue
		}
		if err := s.applyTo(known); err != nil {
			errs = append(errs, f.errorAt(s.Line, err))
			continue
		}
		if own := flags.Lookup(s.Name); own != nil && !own.Changed {
			errs = append(errs, s.applyTo(flags))
		}
	}
	return errors.Join(errs...)
}

func unknownSettingError(name string, known *pflag.FlagSet) error {
	var names []string
	known.VisitAll(func(flag *pflag.Flag) {
		if !flag.Hidden {
			names = append(names, flag.Name)
		}
	})
	if flag := known.Lookup(name); flag != nil {
		return fmt.Errorf("there is no setting %s: it is the %s", name, strings.ReplaceAll(flag.Usage, "--", ""))
	}
	if meant := cli.SuggestFlag(name, names); meant != "" {
		return fmt.Errorf("there is no setting %s; did you mean %s?", name, meant)
	}
	return fmt.Errorf("there is no setting %s", name)
}

// applyTo assigns the setting's value to the flag with the same name.
func (s Setting) applyTo(flags *pflag.FlagSet) error {
	flag := flags.Lookup(s.Name)
	if err := SetValues(flag, s.Values, s.IsList); err != nil {
		return fmt.Errorf("%s = %q: %w", s.Name, strings.Join(s.Values, ","), err)
	}
	return nil
}

// SetValues assigns values to flag: all of them if isList is true, otherwise only the first.
func SetValues(flag *pflag.Flag, values []string, isList bool) error {
	list, takesList := flag.Value.(pflag.SliceValue)
	var err error
	switch {
	case isList && takesList:
		err = list.Replace(values)
	case isList:
		return errors.New("is one value, not a list; remove the brackets")
	default:
		err = flag.Value.Set(values[0])
	}
	flag.Changed = flag.Changed || err == nil
	return err
}
