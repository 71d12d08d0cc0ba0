package configfile

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// Apply sets the flags that the file names, except those that were set before. It returns a Fault
// for each setting that is wrong. known has all flags that the file may name, and flags can have
// only some of them.
//
// Apply tries each value on known. So it also finds a wrong value that another source overrides.
func (f *File) Apply(flags, known *pflag.FlagSet) error {
	var errs []error
	for _, s := range f.Settings {
		flag := known.Lookup(s.Name)
		if outer := known.Lookup(s.Section); outer != nil {
			if _, isList := outer.Value.(pflag.SliceValue); isList {
				errs = append(errs, f.fault(s.Line, fmt.Errorf(`%s belongs to a list, which is written as %s = ["%s=VALUE", "NAME=VALUE"]`, s.Name, s.Section, s.Name)))
				continue
			}
		}
		if flag == nil || flag.Hidden {
			errs = append(errs, f.fault(s.Line, unknownSetting(s.Name, known)))
			continue
		}
		if err := s.set(known); err != nil {
			errs = append(errs, f.fault(s.Line, err))
			continue
		}
		if own := flags.Lookup(s.Name); own != nil && !own.Changed {
			errs = append(errs, s.set(flags))
		}
	}
	return errors.Join(errs...)
}

func unknownSetting(name string, known *pflag.FlagSet) error {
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

// set sets the flag of the setting.
func (s Setting) set(flags *pflag.FlagSet) error {
	flag := flags.Lookup(s.Name)
	if err := SetValues(flag, s.Values, s.IsList); err != nil {
		return fmt.Errorf("%s = %q: %w", s.Name, strings.Join(s.Values, ","), err)
	}
	return nil
}

// SetValues sets a flag to a value, or to the values of a list.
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
